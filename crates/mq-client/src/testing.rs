//! A throwaway broker for the tests of an application.

use std::{
    env, fs,
    io::{self, BufRead, BufReader},
    path::PathBuf,
    process::{Child, ChildStdout, Command, Stdio},
    time::Duration,
};

use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

use crate::{client::Client, error::ClientError, options::Options};

const ANY_PORT: &str = "127.0.0.1:0";
/// How long a broker may take to start or to stop.
const WAIT_MAX: Duration = Duration::from_secs(60);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The text before the address in the line that a ready broker prints.
const READY_TEXT: &str = "is ready: gRPC ";

/// An `mqd` process with free loopback ports and a temporary directory. Dropping this removes both. The broker also ends
/// when the test's process is killed.
///
/// ```no_run
/// # async fn test() -> Result<(), Box<dyn std::error::Error>> {
/// let broker = mq_client::TestBroker::start(&[("groups.session_timeout", "6s")]).await?;
/// let client = broker.client().await?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct TestBroker {
    address: String,
    directory: PathBuf,
    command: Command,
    /// Has the pipe to the broker's standard input, whose end stops the broker.
    process: Option<Child>,
    /// Stays open so that the broker can print.
    output: Option<BufReader<ChildStdout>>,
}

impl TestBroker {
    /// Runs the program named in the variable `MQD`, or `mqd` from the `PATH`, with these broker settings.
    ///
    /// # Errors
    /// The program is missing, or does not become ready. The error has its log.
    pub async fn start(configs: &[(&str, &str)]) -> io::Result<TestBroker> {
        let program = env::var_os("MQD").filter(|path| !path.is_empty());
        let mut command = Command::new(program.unwrap_or_else(|| "mqd".into()));
        // Inherited settings could make the broker join a real cluster, or write to a real object store.
        for (name, _) in env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"MQ_")) {
            command.env_remove(name);
        }
        for (key, value) in configs {
            command.env(format!("MQ__{}", key.replace('.', "__").to_uppercase()), value);
        }

        let directory = env::temp_dir().join(format!("mq-test-{}", uuid::Uuid::new_v4()));
        fs::create_dir(&directory)?;
        command.arg("--data-dir").arg(directory.join("data"));
        command.args(["--peer-listen", ANY_PORT, "--admin-listen", ANY_PORT]);
        command.env("MQ_EXIT_WITH_STDIN", "1").stdin(Stdio::piped()).stdout(Stdio::piped());

        let mut broker =
            TestBroker { address: ANY_PORT.to_owned(), directory, command, process: None, output: None };
        broker.spawn().await?;
        Ok(broker)
    }

    /// The `host:port` of the gRPC API.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// A client with the default options. It ignores the variables that describe a real cluster.
    pub async fn client(&self) -> Result<Client, ClientError> {
        Client::connect([&self.address], Options::default()).await
    }

    /// Stops the broker gracefully, and starts it with the same data and address.
    pub async fn restart(&mut self) -> io::Result<()> {
        if let Some(process) = &mut self.process {
            drop(process.stdin.take());
            let exited = async {
                while process.try_wait()?.is_none() {
                    sleep(EXIT_POLL_INTERVAL).await;
                }
                io::Result::Ok(())
            };
            timeout(WAIT_MAX, exited).await??;
        }
        self.spawn().await
    }

    async fn spawn(&mut self) -> io::Result<()> {
        let log_path = self.directory.join("log");
        self.command.env("MQ__GRPC__LISTEN", &self.address).stderr(fs::File::create(&log_path)?);
        let mut process = self.command.spawn().map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("{error}; put mqd on the PATH, or its path in the variable MQD"),
            )
        })?;
        let mut output = BufReader::new(process.stdout.take().expect("the output is a pipe"));
        self.process = Some(process);

        let reading = spawn_blocking(move || (read_address(&mut output), output));
        let Ok(Ok((Some(address), output))) = timeout(WAIT_MAX, reading).await else {
            let log = fs::read_to_string(log_path)?;
            return Err(io::Error::other(format!("mqd has not become ready; its log:\n{log}")));
        };
        self.address = address;
        self.output = Some(output);
        Ok(())
    }
}

impl Drop for TestBroker {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            // Killing fails only if the process has ended.
            let _ = process.kill();
            let _ = process.wait();
        }
        let _ = fs::remove_dir_all(&self.directory);
    }
}

fn read_address(output: impl BufRead) -> Option<String> {
    output.lines().map_while(Result::ok).find_map(|line| {
        let (_, rest) = line.split_once(READY_TEXT)?;
        Some(rest.split([' ', ',', ';']).next()?.to_owned())
    })
}
