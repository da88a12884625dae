//! Reports the SCRAM passwords that the target lacks. Kafka reveals neither passwords nor their hashes.

use super::{Failure, Findings, Round, SecurityAction, SecurityChange, failed};
use crate::mirror::partition_error::Side;

const KIND: &str = "user";
const OPTION: &str = "--users";

/// Adds each missing user and mechanism, with the command that creates it.
pub(super) async fn compare(round: &Round<'_>, findings: &mut Findings) -> Result<(), Failure> {
    let wanted = round.source.scram_users().await.map_err(failed(OPTION, Side::Source, "Describe"))?;
    let found = round.target.scram_users().await.map_err(failed(OPTION, Side::Target, "Describe"))?;
    let server = quoted(&round.config.target.bootstrap.join(","));
    for ((user, mechanism), iterations) in &wanted {
        let exists = found.contains_key(&(user.clone(), *mechanism));
        let mechanism = match mechanism {
            1 => "SCRAM-SHA-256".to_owned(),
            2 => "SCRAM-SHA-512".to_owned(),
            other => format!("mechanism-{other}"),
        };
        let entry = format!("{user} with {mechanism}");
        if exists {
            findings.same.push(entry);
            continue;
        }
        let reason = format!(
            "the source does not reveal passwords; remedy: kafka-configs.sh --bootstrap-server {server} --alter \
             --entity-type users --entity-name={} --add-config '{mechanism}=[iterations={iterations},password=PASSWORD]'",
            quoted(user)
        );
        findings.changes.push(SecurityChange { kind: KIND, entry, action: SecurityAction::Skip(reason) });
    }
    Ok(())
}

/// Quotes a word for a shell.
fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_name_cannot_add_a_command() {
        assert_eq!(super::quoted("a'; $(b)"), r"'a'\''; $(b)'");
    }
}
