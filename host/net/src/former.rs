//! Marker traits that configurations, connections and servers have in earlier releases. The compiler does not derive
//! them through the trait objects of TLS and SASL, nor through the locks of parking_lot.
//! Settings only cache files and tokens, so a panic cannot damage them.

use std::panic::{RefUnwindSafe, UnwindSafe};

use crate::client::{ClientProperties, Connection, Security};
use crate::server::{InFlight, ListenerProperties, Protection, Server};

impl UnwindSafe for Security {}
impl RefUnwindSafe for Security {}
impl UnwindSafe for Protection {}
impl RefUnwindSafe for Protection {}
impl UnwindSafe for ClientProperties {}
impl RefUnwindSafe for ClientProperties {}
impl UnwindSafe for ListenerProperties {}
impl RefUnwindSafe for ListenerProperties {}
impl UnwindSafe for Server {}
impl RefUnwindSafe for Server {}
impl UnwindSafe for InFlight {}
impl RefUnwindSafe for InFlight {}
// A connection has one owner, and ends when that one unwinds.
impl UnwindSafe for Connection {}
