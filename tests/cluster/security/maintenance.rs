//! A cluster goes through a certificate renewal, a CA rotation and a rolling restart while its OpenID Connect provider is
//! down. One client with a token and one with a certificate produce and consume throughout, and must never see an error.

use super::program::Program;
use super::provider::SigningKey;
use super::provider_server::ProviderServer;
use super::{assert_has, client};
use mq_client::{Client, Credentials, Options, Tls};
use mq_tests::cluster::{BROKERS, Cluster, Port};
use mq_tests::process::scratch;
use mq_tests::secured::{generate_certs, mqctl, stderr, stdout};
use mq_wait::require;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::Arc;

struct Scene {
    cluster: Cluster,
    /// The operator's directory. Brokers and clients have copies of their parts.
    certs: PathBuf,
    token: String,
    programs: Vec<Program>,
}

impl Scene {
    async fn start(dir: &Path, provider: &ProviderServer, token: String) -> Scene {
        let certs = generate_certs(dir, "certs", "--brokers mq1,mq2,mq3 --clients billing");
        let mut scene = Scene { cluster: Cluster::new(dir), certs, token, programs: Vec::new() };
        for (name, value) in provider.environment() {
            scene.cluster.set(name, value);
        }
        for broker in 0..BROKERS {
            let own = scene.install(&format!("mq{}", broker + 1));
            scene.cluster.hosts[broker].environment = vec![("MQ__TLS__DIR", own.display().to_string())];
            scene.cluster.start(broker);
        }
        (0..BROKERS).for_each(|broker| scene.wait_until_ready(broker));

        for line in [
            "topic create orders --partitions 3",
            "user create admin --role admin --generate-password",
            "user create billing --role reader,writer --no-password",
        ] {
            stdout(&local(&scene.cluster, 0, line));
        }
        let numbers = Arc::default();
        for client in scene.clients().await {
            scene.programs.push(Program::start(client, Arc::clone(&numbers)).await);
        }
        scene
    }

    /// Replaces a holder's files all at once, as Kubernetes does with a secret. Returns the holder's directory.
    fn install(&self, holder: &str) -> PathBuf {
        let installed = self.cluster.scratch_path(holder);
        let copy = tempfile::tempdir_in(installed.parent().unwrap()).unwrap().keep();
        for name in ["ca.crt", "tls.crt", "tls.key"] {
            fs::copy(self.certs.join(holder).join(name), copy.join(name)).unwrap();
        }
        let link = installed.with_extension("new");
        std::os::unix::fs::symlink(copy, &link).unwrap();
        fs::rename(link, &installed).unwrap();
        installed
    }

    /// Connects with the newest files.
    async fn clients(&self) -> [Client; 2] {
        let own = self.install("billing");
        let tls = Tls::default().with_ca_file(own.join("ca.crt")).unwrap();
        let tls = Some(tls.with_identity_files(own.join("tls.crt"), own.join("tls.key")).unwrap());
        let options = Options { tls, ..Options::default() };
        [
            Client::connect(self.cluster.endpoints(Port::Grpc), options).await.unwrap(),
            client(self.cluster.hosts[0].grpc, &own, Credentials::token(self.token.clone())).await,
        ]
    }

    /// Runs `generate certs`, and deploys the result to one broker after another, and then to the clients.
    async fn deploy(&mut self, options: &str) {
        stdout(&mqctl(&format!("generate certs {} {options}", self.certs.display())));
        for broker in 0..BROKERS {
            let reloads =
                |cluster: &Cluster| cluster.log(broker).matches("reloaded the certificates").count();
            let before = reloads(&self.cluster);
            self.install(&format!("mq{}", broker + 1));
            self.cluster.wait_for(|cluster| require(reloads(cluster) > before, "nothing was reloaded"));

            // Open connections would hide a certificate that new ones reject.
            stdout(&self.log_in(broker, &self.cluster.scratch_path("billing")));
            self.check_programs().await;
        }
        self.redeploy_programs().await;
    }

    async fn redeploy_programs(&mut self) {
        for client in self.clients().await {
            let next = self.programs.remove(0).redeploy(client).await;
            self.programs.push(next);
        }
    }

    fn log_in(&self, broker: usize, cert_dir: &Path) -> Output {
        let ca = self.cluster.scratch_path("billing").join("ca.crt");
        let address = self.cluster.hosts[broker].grpc;
        mqctl(&format!(
            "--brokers {address} --ca {} --cert-dir {} auth status",
            ca.display(),
            cert_dir.display()
        ))
    }

    async fn check_programs(&self) {
        for program in &self.programs {
            program.goes_on().await;
        }
    }

    fn wait_until_ready(&mut self, broker: usize) {
        self.cluster.wait_for(|cluster| {
            require(local(cluster, broker, "healthcheck").status.success(), "a broker is not ready")
        });
    }
}

fn local(cluster: &Cluster, broker: usize, line: &str) -> Output {
    mqctl(&format!("{} {line}", cluster.local_option(broker)))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "keeps three brokers under load: cargo xtask long --only maintenance"]
async fn no_client_fails_in_a_renewal_a_ca_rotation_and_a_rolling_restart_without_the_provider() {
    let (dir, key) = (scratch(), SigningKey::new("today"));
    let provider = ProviderServer::start(&key);
    let mut scene = Scene::start(dir.path(), &provider, provider.token(&key)).await;
    let of_old_ca = scene.cluster.scratch_path("billing").canonicalize().unwrap();
    provider.go_down();

    // The brokers' address is in the certificates only through the `--hosts` of the first command.
    scene.deploy("--brokers mq1,mq2,mq3 --clients billing").await;
    scene.deploy("--rotate-ca start").await;
    scene.deploy("--rotate-ca switch").await;
    stdout(&scene.log_in(0, &of_old_ca));
    scene.deploy("--rotate-ca finish").await;
    stderr(&scene.log_in(0, &of_old_ca));

    for broker in 0..BROKERS {
        stdout(&local(&scene.cluster, broker, "cluster can-stop --self --wait 60s"));
        scene.cluster.stop(broker);
        scene.cluster.start(broker);
        scene.wait_until_ready(broker);
        scene.check_programs().await;
        assert_has(&scene.cluster.log(broker), "using the OIDC provider's cached keys");
    }
    scene.redeploy_programs().await;
    eprintln!("survived a renewal, a CA rotation and a rolling restart without the OIDC provider");
}
