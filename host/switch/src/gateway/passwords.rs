//! After a switch, applications still log in with their passwords of the former cluster. Such a password stands for the one that
//! its user had at the cluster in use, and is retired when that one changes. The record of this has no secret.

use verbatim_protocol::clock::now_ms;

use crate::gateway::era::Era;
use crate::records::encoding::entry;
use crate::records::handover::ERAS;

impl Era {
    pub fn accepts_former_password(&self, user: &str) -> bool {
        self.number > 0 && self.link.store.age(&retirement(self.number, user)).is_none()
    }

    pub async fn retire_former_password(&self, user: &str) -> anyhow::Result<()> {
        self.link.store.write(&[entry(retirement(self.number, user), &now_ms())]).await
    }
}

fn retirement(era: u16, user: &str) -> String {
    format!("{ERAS}{era}/retired/{user}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kept_retirement_is_found() {
        let lines = include_str!("../../../../tests/kept/0.6.0/switch-records.txt").lines();
        assert!(lines.filter_map(|line| line.split_once(' ')).any(|(key, _)| key == retirement(1, "shop")));
    }
}
