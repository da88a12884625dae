//! Marker traits that configurations, connections and servers have in earlier releases. The compiler does not derive
//! them through the trait objects of TLS and SASL. Settings only cache files and tokens, so a panic cannot damage them.

use std::panic::{RefUnwindSafe, UnwindSafe};

use crate::client::{Connection, Security};
use crate::server::Protection;

impl UnwindSafe for Security {}
impl RefUnwindSafe for Security {}
impl UnwindSafe for Protection {}
impl RefUnwindSafe for Protection {}
// A connection has one owner, and ends when that one unwinds.
impl UnwindSafe for Connection {}
