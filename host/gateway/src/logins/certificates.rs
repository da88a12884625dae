//! The certificates that a gateway presents. Each locks clients out when it expires.

use verbatim_net::server::Protection;
use verbatim_net::server::relay::Validity;

use super::files::Logins;

const HOUR: i64 = 3_600;
/// A certificate's expiry is reported two weeks ahead, or in the last tenth of its validity if that is shorter.
const NOTICE: i64 = 14 * 24 * HOUR;

pub(crate) struct Certificate {
    /// The option that names it.
    pub(crate) option: String,
    /// Empty unless it belongs to a client.
    pub(crate) user: String,
    pub(crate) validity: Validity,
}

pub(crate) fn all<'a>(
    listener: &Protection,
    metrics: Option<&Protection>,
    logins: impl Iterator<Item = &'a Logins>,
) -> Vec<Certificate> {
    let mut all = Vec::new();
    let mut add = |option: String, user: String, validity: Option<Validity>| {
        all.extend(validity.map(|validity| Certificate { option, user, validity }));
    };
    add("listener-config".to_owned(), String::new(), listener.validity());
    add("metrics-config".to_owned(), String::new(), metrics.and_then(Protection::validity));
    for logins in logins {
        add(logins.option("command-config"), String::new(), logins.own.validity());
        for user in logins.names() {
            let validity = logins.of(&user, None).ok().and_then(|login| login.validity());
            add(logins.option("logins"), user, validity);
        }
    }
    all
}

impl Certificate {
    pub(crate) fn name(&self) -> String {
        let whose = if self.user.is_empty() { String::new() } else { format!(" of {}", self.user) };
        format!("the certificate{whose} in --{}", self.option)
    }

    pub(crate) fn problem(&self, now_ms: i64) -> Option<String> {
        let Validity { start, end } = self.validity;
        let now = now_ms / 1_000;
        let state = match end.saturating_sub(now) {
            ..0 => "has expired".to_owned(),
            _ if now < start => "is not valid yet".to_owned(),
            left if left < NOTICE.min(end.saturating_sub(start) / 10) => {
                format!("expires within {} h", left / HOUR + 1)
            }
            _ => return None,
        };
        Some(format!("{} {state}", self.name()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_lived_certificate_is_no_problem_until_shortly_before_its_end() {
        for (life, now, expected) in [
            (24, -1, Some("is not valid yet")),
            (24, 20, None),
            (24, 23, Some("expires within 2 h")),
            (24, 25, Some("has expired")),
            (9_000, 8_600, None),
            (9_000, 8_700, Some("expires within 301 h")),
        ] {
            let validity = Validity { start: 0, end: life * HOUR };
            let found = Certificate { option: "logins".to_owned(), user: "shop".to_owned(), validity }
                .problem(now * HOUR * 1_000);
            assert_eq!(found, expected.map(|state| format!("the certificate of shop in --logins {state}")));
        }
    }
}
