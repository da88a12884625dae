//! An API server of Kubernetes with its etcd, but without controllers or nodes.

use crate::runbooks::page::shell;
use anyhow::Context as _;
use serde_json::Value;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use verbatim_tests::host::free_address;
use verbatim_tests::migration::PATIENCE;
use verbatim_tests::run::{self, Killed, Output};
use verbatim_tests::{wait_for, workspace};

pub(super) struct Api {
    folder: PathBuf,
    _servers: [Killed; 2],
}

impl Api {
    /// Starts both in a folder. The default namespace admits only restricted pods.
    pub(super) fn start(folder: &Path) -> anyhow::Result<Self> {
        let clients = free_address()?;
        let peers = free_address()?;
        let port = free_address()?.port();
        run::run(shell("openssl genrsa -out accounts.key")?.current_dir(folder), b"")?.success()?;
        fs::write(folder.join("tokens"), "token,admin,1,system:masters\n")?;
        let start = |name: &str, options: String| {
            let log = File::create(folder.join(format!("{name}.log")))?;
            anyhow::Ok(Killed(
                shell(&format!("exec {name} {options}"))?.current_dir(folder).stderr(log).spawn()?,
            ))
        };
        let etcd = format!(
            "--listen-client-urls http://{clients} --advertise-client-urls http://{clients} --listen-peer-urls http://{peers}"
        );
        let server = format!(
            "--etcd-servers http://{clients} --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --secure-port {port} --cert-dir . \
             --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/16 --token-auth-file tokens \
             --service-account-issuer test --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
             --disable-admission-plugins ServiceAccount"
        );
        let api = Self {
            folder: folder.to_owned(),
            _servers: [start("etcd", etcd)?, start("kube-apiserver", server)?],
        };
        let config = format!(
            "{{ current-context: test, contexts: [{{ name: test, context: {{ cluster: test, user: test }} }}], users: [{{ name: test, user: {{ token: token }} }}], \
             clusters: [{{ name: test, cluster: {{ server: 'https://127.0.0.1:{port}', insecure-skip-tls-verify: true }} }}] }}"
        );
        fs::write(folder.join("kubeconfig"), format!("---\n{config}"))?;
        let label = "kubectl label namespace default pod-security.kubernetes.io/enforce=restricted";
        wait_for("start of the API server", PATIENCE, || {
            std::thread::sleep(PATIENCE / 200);
            Ok(api.run(label)?.success().ok())
        })
        .with_context(|| fs::read_to_string(folder.join("kube-apiserver.log")).unwrap_or_default())?;
        let definitions = workspace().join("target/tools/kubernetes/definitions");
        let define = format!(
            "kubectl create -f {}; kubectl wait --for condition=established crd --all",
            definitions.display()
        );
        api.run(&define)?.success().map(|_| api)
    }

    /// Runs commands such as `kubectl` and `helm` in the folder.
    pub(super) fn run(&self, lines: &str) -> anyhow::Result<Output> {
        let mut shell = shell(lines)?;
        shell
            .current_dir(&self.folder)
            .env("HOME", &self.folder)
            .env("KUBECONFIG", self.folder.join("kubeconfig"));
        run::run(&mut shell, b"")
    }

    pub(super) fn get(&self, object: &str) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(&self.run(&format!("kubectl get {object} --output json"))?.success()?)?)
    }
}
