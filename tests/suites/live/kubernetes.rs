//! Follows `docs/operate/kubernetes.md` with a real API server, and runs the image as the chart's objects say.

mod api;
mod pod;

use self::api::Api;
use self::pod::Pod;
use super::tls::{Authority, DOMAIN};
use crate::packages::{Container, Image, Package, has_namespaces};
use crate::runbooks::page::{Page, shell};
use anyhow::{Context as _, ensure};
use serde_json::json;
use std::fs::{self, File};
use std::process::Stdio;
use verbatim_tests::gateway::free_ports;
use verbatim_tests::kafka::STEADY;
use verbatim_tests::kafka::target::User;
use verbatim_tests::migration::{Clusters, PATIENCE};
use verbatim_tests::run::{self, Output};
use verbatim_tests::{BesideLog as _, tools, wait_for, workspace};

const TOPIC: &str = "limited-orders";

struct Scene {
    api: Api,
    clusters: Clusters,
    authority: Authority,
    page: Page,
    port: u16,
}

#[test]
fn the_chart_runs_a_gateway_and_a_migration() -> anyhow::Result<()> {
    for tool in ["helm", "kube-apiserver", "haproxy", "kcat", "openssl"] {
        if tools::find(tool)?.is_none() {
            return Ok(());
        }
    }
    let (true, Some(package)) = (has_namespaces()?, Package::build("image")?) else { return Ok(()) };
    let Some(clusters) = Clusters::start_with(STEADY, &["cluster.id=dGhlLW5ldy1jbHVzdGVyIQ"])? else {
        return Ok(());
    };
    let image = Image::unpack(&package)?;
    let scene = Scene::set_up(clusters)?;
    scene.wrong_values_are_refused()?;
    scene.install()?;
    let pod = Pod::of(&scene.api, &image, "deploy/kafka", scene.port)?;
    let log = scene.clusters.folder().join("gateway.log");
    ensure!(pod.probe("startup")?.status.code() == Some(1));
    let mut gateway = Container(pod.main()?.stdout(Stdio::null()).stderr(File::create(&log)?).spawn()?);
    let used = wait_for("startup probe", PATIENCE, || {
        ensure!(gateway.0.try_wait()?.is_none(), "the gateway has ended");
        Ok(pod.probe("startup")?.success().ok())
    });
    used.and_then(|_| scene.use_gateway(&image, &pod))
        .beside("the gateway", || fs::read_to_string(&log).unwrap_or_default())?;
    ensure!(gateway.stop()?.success());
    ensure!(pod.probe("liveness")?.status.code() == Some(1));
    Ok(())
}

impl Scene {
    fn set_up(clusters: Clusters) -> anyhow::Result<Self> {
        let folder = clusters.folder();
        let own = [
            ("packages/chart", workspace().join("packages/chart").display().to_string()),
            ("kafka.example", DOMAIN.to_owned()),
            ("old:9092", clusters.old.bootstrap().to_owned()),
            ("new:9092", clusters.new.bootstrap().to_owned()),
            // Both clusters have another topic with the same name.
            ("--topics, \".*", "--topics, \"limited.*".to_owned()),
            ("orders", TOPIC.to_owned()),
        ];
        let page = Page::read("operate/kubernetes", &own)?;
        let authority = Authority::create(folder)?;
        for (name, cluster) in [("old", &clusters.old), ("new", &clusters.new)] {
            fs::create_dir_all(folder.join("logins").join(name))?;
            fs::copy(
                cluster.properties(User::Limited),
                folder.join(format!("logins/{name}/limited.properties")),
            )?;
            fs::copy(cluster.properties(User::Admin), folder.join(format!("{name}.properties")))?;
            fs::copy(authority.file(), folder.join(format!("{name}-ca.pem")))?;
        }
        let [login] = page.blocks("properties")?;
        let reference = login.lines().find(|line| line.starts_with("sasl.jaas")).context("no login")?;
        let plain = fs::read_to_string(clusters.old.properties(User::Limited))?;
        let (plain, module) = plain.split_once("sasl.jaas.config=").context("no module")?;
        fs::write(folder.join("logins/old/limited.properties"), [plain, reference].concat())?;
        fs::write(folder.join("sasl.jaas.config"), module)?;
        let [values, secrets, job, metrics] = page.blocks("yaml")?;
        let route = "tlsRoute: { parentRefs: [{ name: edge, sectionName: kafka }] }\nenabled: true\n";
        fs::write(folder.join("values.yaml"), values + &secrets + &metrics + route)?;
        fs::write(folder.join("job.yaml"), job)?;
        clusters.old.run(&format!("create {TOPIC} 1 1\ncommit limited-billing {TOPIC} 0 0"))?;
        Ok(Self { api: Api::start(folder)?, clusters, authority, page, port: free_ports()?.port() })
    }

    fn helm(&self, options: &str) -> anyhow::Result<Output> {
        self.api
            .run(&format!("helm install other {} {options}", workspace().join("packages/chart").display()))
    }

    fn wrong_values_are_refused(&self) -> anyhow::Result<()> {
        for (values, expected) in [
            ("replicas=3", "set cluster.bootstrapServer"),
            ("cluster.bootstrapServer=a:1", "set listener.tlsSecret"),
            ("cluster.bootstrapServers=a:1", "bootstrapServers"),
            ("cluster.bootstrapServer=a:1,listener.tlsSecret=a", "set cluster.loginsSecret"),
            ("cluster.bootstrapServer=a:1,listener.tlsSecret=a,listener.host=a:1", "into listener.port"),
            ("cluster.bootstrapServer=a:1,job.command=mirror", "set target.bootstrapServer"),
            ("cluster.bootstrapServer=a:1,listener.tlsSecret=a,listener.brokerNames=b.example", "with {id}"),
            (
                "cluster.bootstrapServer=a:1,listener.protocol=PLAINTEXT,metrics.podMonitor=true",
                "metrics.tlsSecret",
            ),
        ] {
            let refused = self.helm(&format!("--set {values}"))?;
            ensure!(!refused.status.success() && refused.stderr.contains(expected), "{refused}");
        }
        Ok(())
    }

    fn install(&self) -> anyhow::Result<()> {
        let [secrets, install] = self.page.section("Start gateways")?.blocks("sh")?;
        let installed = self.api.run(&format!(
            "{secrets}kubectl create secret tls metrics-tls --cert tls.crt --key tls.key\n\
             kubectl create secret generic shop --from-file sasl.jaas.config\n\
             kubectl create secret generic old-cluster-ca-cert --from-file ca.crt=old-ca.pem\n{install}"
        ))?;
        ensure!(installed.status.success() && !installed.stderr.contains("arning"), "{installed}");
        for (object, pointer, expected) in [
            ("service/kafka", "/spec/ports/1", None),
            ("pdb/kafka", "/spec/maxUnavailable", Some(json!(1))),
            (
                "deploy/kafka",
                "/spec/template/spec/containers/0/lifecycle/preStop/sleep/seconds",
                Some(json!(15)),
            ),
            ("tlsroute/kafka", "/spec/hostnames/1", Some(json!(format!("*.{DOMAIN}")))),
            ("podmonitor/kafka", "/spec/podMetricsEndpoints/0/scheme", Some(json!("https"))),
            ("prometheusrule/kafka", "/spec/groups/0/rules/0/alert", Some(json!("VerbatimDown"))),
        ] {
            let found = self.api.get(object)?;
            ensure!(found.pointer(pointer) == expected.as_ref(), "{pointer} in {found}");
        }
        self.helm("--set cluster.bootstrapServer=a:1,listener.protocol=PLAINTEXT,listener.port=9092")?
            .success()?;
        let ports = self.api.get("service/other")?;
        ensure!(
            ["port", "targetPort"].map(|kind| ports.pointer(&format!("/spec/ports/16/{kind}")))
                == [Some(&json!(9_108)), Some(&json!(9_208))]
        );
        let replaced =
            self.api.run(&install.replace("install", "upgrade").replace('\n', " --values job.yaml"))?;
        ensure!(replaced.stderr.contains("under another name"), "{replaced}");
        self.api.run("helm uninstall other")?.success().map(drop)
    }

    fn use_gateway(&self, image: &Image, pod: &Pod<'_>) -> anyhow::Result<()> {
        ["liveness", "readiness"].into_iter().try_for_each(|kind| pod.probe(kind)?.success().map(drop))?;
        let checked =
            run::run(&mut pod.exec(image.setting("/Healthcheck/Test")?.get(1..).unwrap_or_default())?, b"")?;
        ensure!(checked.success()? == "healthy: gateway: ok\n");
        let [commands] = self.page.section("Deploy a rule")?.blocks("sh")?;
        let inputs = [
            br#"{"required":["count"]}"#.to_vec(),
            fs::read(workspace().join("tests/modules/kept/has-id.wasm"))?,
        ];
        for (line, input) in commands.replace("9192", &self.port.to_string()).lines().zip(inputs) {
            let words = line
                .strip_prefix("kubectl exec -i deploy/kafka -- ")
                .and_then(|rest| rest.split(" < ").next());
            let words = Vec::from_iter(words.context("no command")?.split(' ').map(str::to_owned));
            run::run(&mut pod.exec(&words)?, &input)?.success()?;
        }
        self.write(r#"{"id":"first","count":1}"#)?.success()?;

        self.authority.issue(|| Ok(()))?;
        self.api.run("kubectl create secret tls kafka-tls --cert tls.crt --key tls.key --dry-run=client --output json | kubectl replace -f -")?.success()?;
        pod.project(&self.api, 2)?;
        self.authority.is_presented(self.port, "b1")?;

        let [install] = self.page.section("Migrate or mirror")?.blocks("sh")?;
        self.helm("--values values.yaml --set 'job.command=mirror,job.args={--topics=limited.*,--dry-run}'")?
            .success()?;
        self.api.run(&install)?.success()?;
        for job in ["job/other", "job/move"] {
            run::run_within(&mut Pod::of(&self.api, image, job, self.port)?.main()?, b"", PATIENCE)?
                .success()?;
        }
        for invalid in [r#"{"id":"second"}"#, r#"{"count":2}"#] {
            ensure!(self.write(invalid)?.stderr.contains("failed to validate record"), "{invalid} is stored");
        }
        self.write(r#"{"id":"second","count":2}"#)?.success()?;
        let ends = [&self.clusters.old, &self.clusters.new]
            .map(|one| verbatim_tests::bench::client(&one.kafka)?.latest((TOPIC, 0)));
        ensure!(matches!(ends, [Ok((1, _)), Ok((2, _))]), "{ends:?}");
        let [rescue] = self.page.section("Follow a runbook")?.blocks("sh")?;
        self.api.run(&rescue)?.success()?;
        let refused = run::run(&mut Pod::of(&self.api, image, "job/rescue", self.port)?.main()?, b"")?;
        ensure!(refused.stderr.contains("nothing to fail over"), "{refused}");
        pod.probe("readiness")?.success().map(drop)
    }

    fn write(&self, value: &str) -> anyhow::Result<Output> {
        let mut kcat = shell(&format!(
            "kcat -P -b bootstrap.{DOMAIN}:{} -t {TOPIC} -X security.protocol=SASL_SSL -X ssl.ca.location={} \
             -X sasl.mechanism=SCRAM-SHA-512 -X sasl.username=limited -X sasl.password=secret",
            self.port,
            self.authority.file().display()
        ))?;
        run::run(kcat.envs(self.authority.variables()), value.as_bytes())
    }
}
