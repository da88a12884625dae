//! Runs the image as the template of a pod says, in the place of a kubelet. Only the addresses are replaced by free ones on loopback.

use super::api::Api;
use crate::packages::{Image, isolated};
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;
use verbatim_tests::host::free_address;
use verbatim_tests::run::{self, Output};

pub(super) struct Pod<'a> {
    image: &'a Image,
    spec: Value,
    volumes: TempDir,
}

fn list<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    value.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn text(value: &Value, pointer: &str) -> anyhow::Result<String> {
    let found = value.pointer(pointer).with_context(|| format!("no {pointer} in {value}"))?;
    Ok(found.as_str().map_or_else(|| found.to_string(), str::to_owned))
}

impl<'a> Pod<'a> {
    /// Lets the API server admit a pod of this object, and prepares its volumes.
    pub(super) fn of(api: &Api, image: &'a Image, object: &str, port: u16) -> anyhow::Result<Self> {
        let spec = api.get(object)?.pointer("/spec/template/spec").context("no template")?.clone();
        let volumes = TempDir::new()?;
        let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "one" }, "spec": spec });
        let file = volumes.path().join("pod.json");
        fs::write(&file, pod.to_string())?;
        api.run(&format!("kubectl create --dry-run=server -f {}", file.display()))?.success()?;
        let own = regex::Regex::new(r"\b9192\b")?;
        let metrics = free_address()?.to_string();
        let spec = spec.to_string().replace("0.0.0.0", "127.0.0.1").replace("127.0.0.1:9644", &metrics);
        let pod =
            Self { image, spec: serde_json::from_str(&own.replace_all(&spec, port.to_string()))?, volumes };
        pod.project(api, 1).map(|()| pod)
    }

    /// Writes the Secrets and the ConfigMap as a kubelet does: into a new folder, to which one link is switched.
    pub(super) fn project(&self, api: &Api, generation: u32) -> anyhow::Result<()> {
        let mut script = String::new();
        for volume in list(&self.spec, "/volumes") {
            let folder = self.volumes.path().join(text(volume, "/name")?);
            script += &format!("mkdir -p -m 1777 {0}; cd {0}\n", folder.display());
            let (kind, name, mode, decode) = match volume
                .as_object()
                .and_then(|all| all.keys().find(|key| *key != "name"))
                .map(String::as_str)
            {
                Some("secret") => ("secret", "/secret/secretName", "/secret/defaultMode", "base64 -d"),
                Some("configMap") => ("configmap", "/configMap/name", "/configMap/defaultMode", "cat"),
                _ => continue,
            };
            let object = api.get(&format!("{kind}/{}", text(volume, name)?))?;
            let mode = text(volume, mode)?.parse::<u32>()?;
            script += &format!("mkdir ..{generation}\n");
            for (key, value) in object.get("data").and_then(Value::as_object).into_iter().flatten() {
                let file = format!("..{generation}/{key}");
                script += &format!(
                    "{decode} >{file} <<'END'\n{}\nEND\nchmod {mode:o} {file}; ln -sf ..data/{key} {key}\n",
                    text(value, "")?
                );
            }
            let group = text(&self.spec, "/securityContext/fsGroup")?;
            script += &format!(
                "chgrp -R {group} ..{generation}; ln -s ..{generation} ..next; mv -T ..next ..data\n"
            );
        }
        api.run(&script)?.success().map(drop)
    }

    /// Returns the container's own command.
    pub(super) fn main(&self) -> anyhow::Result<Command> {
        self.exec(&[self.image.setting("/Entrypoint")?, self.words("/containers/0/args")?].concat())
    }

    pub(super) fn probe(&self, kind: &str) -> anyhow::Result<Output> {
        run::run(&mut self.exec(&self.words(&format!("/containers/0/{kind}Probe/exec/command"))?)?, b"")
    }

    /// Returns a command in the container's files, with its user and variables.
    pub(super) fn exec(&self, words: &[String]) -> anyhow::Result<Command> {
        let root = &self.image.root;
        let container = self.spec.pointer("/containers/0").context("no container")?;
        ensure!(text(container, "/securityContext/readOnlyRootFilesystem")? == "true");
        let mut script = format!(
            "root={}; mount --bind $root $root; mount -t proc proc $root/proc; mount --bind /dev $root/dev\n",
            root.display()
        );
        for mount in list(container, "/volumeMounts") {
            let path = text(mount, "/mountPath")?;
            let mode = if mount.get("readOnly").is_some() { "ro" } else { "rw" };
            fs::create_dir_all(root.join(path.trim_start_matches('/')))?;
            let source: PathBuf = self.volumes.path().join(text(mount, "/name")?);
            script += &format!("mount --bind -o {mode} {} $root{path}\n", source.display());
        }
        let [user, group] =
            ["User", "Group"].map(|kind| text(&self.spec, &format!("/securityContext/runAs{kind}")));
        script += &format!(
            "mount -o remount,bind,ro $root; exec unshare --root $root --wd {} --setuid {} --setgid {} \"$@\"",
            text(container, "/workingDir")?,
            user?,
            group?
        );
        let mut command = isolated("sh");
        command.args(["-euc", &script, "sh"]).args(words).env_clear().env("PATH", std::env::var("PATH")?);
        command.envs(self.image.setting("/Env")?.iter().filter_map(|variable| variable.split_once('=')));
        for variable in list(container, "/env") {
            command.env(text(variable, "/name")?, text(variable, "/value")?);
        }
        Ok(command)
    }

    fn words(&self, pointer: &str) -> anyhow::Result<Vec<String>> {
        list(&self.spec, pointer).iter().map(|word| text(word, "")).collect()
    }
}
