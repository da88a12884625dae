//! What a gateway tells its operator as it happens: counters, problems and lines in the log. `monitor` shows the first two.

mod counters;
pub(crate) mod log_limiter;
mod problems;
pub(crate) mod standstills;

pub(crate) use self::counters::Counters;
pub(crate) use self::log_limiter::LogLimiter;
pub(crate) use self::problems::Problems;
