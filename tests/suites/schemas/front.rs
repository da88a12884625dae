//! A server before the registry that requires TLS and a login, and lists the requests.

use std::fs::{self, File};
use std::process::Stdio;
use std::time::Duration;
use tempfile::TempDir;
use verbatim_tests::kafka::secured::make_authority;
use verbatim_tests::registry::Registry;
use verbatim_tests::run::Killed;
use verbatim_tests::wait_for;

pub(super) const PASSWORD: &str = "hunter2-of-the-registry";
const START_MAX: Duration = Duration::from_secs(240);

pub(super) struct Front {
    pub(super) url: String,
    folder: TempDir,
    _process: Killed,
}

impl Front {
    pub(super) fn start(registry: &Registry) -> anyhow::Result<Self> {
        let folder = TempDir::new()?;
        let file = |name| folder.path().join(name);
        make_authority(folder.path())?;
        let mut command = registry.script("front.py");
        command.arg(&registry.url).arg(file("server.pem")).arg(format!("ann:{PASSWORD}"));
        let process = Killed(command.stdout(File::create(file("requests"))?).stderr(Stdio::null()).spawn()?);
        let port: u16 = wait_for("port", START_MAX, || {
            Ok(fs::read_to_string(file("requests"))?.split_once('\n').and_then(|(port, _)| port.parse().ok()))
        })?;
        Ok(Self { url: format!("https://127.0.0.1:{port}"), folder, _process: process })
    }

    /// Writes the file for `--registry-config`, and returns its path.
    pub(super) fn properties(&self, password: &str) -> anyhow::Result<String> {
        let url = &self.url;
        let folder = self.folder.path().display();
        let text = format!(
            "schema.registry.url={url}\nbasic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=ann:{password}\n\
             schema.registry.ssl.truststore.location={folder}/ca.pem\n"
        );
        let file = format!("{folder}/registry.properties");
        Ok(fs::write(&file, text).map(|()| file)?)
    }

    /// Returns the paths of all requests so far.
    pub(super) fn requests(&self) -> anyhow::Result<Vec<String>> {
        Ok(fs::read_to_string(self.folder.path().join("requests"))?
            .lines()
            .skip(1)
            .map(str::to_owned)
            .collect())
    }
}
