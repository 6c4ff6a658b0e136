//! Serves one broker from start to stop, and handles `--check-config` and `--print-config`.

use crate::cli::Serve;
use crate::config::{self, Config, LoadedConfig, LogFormat};
use crate::front_ends::log_ready;
use crate::running_broker::RunningBroker;
use crate::security::{Security, path};
use crate::signals::Signals;
use crate::telemetry;
use anyhow::Context;
use mq_broker::{Broker, ConfiguredFiles, DataDirError, tls};
use mq_types::BrokerId;
use sd_notify::NotifyState;
use std::fs::File;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;

/// How often a starting broker checks whether clients can authenticate.
const AUTHENTICATION_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Does what the flags ask for. Serving ends with a signal.
///
/// # Errors
/// The configuration is invalid, the broker cannot start, or it did not stop cleanly.
pub(crate) async fn run(flags: &Serve, loaded: LoadedConfig) -> anyhow::Result<()> {
    let configured = configured_files(&loaded.config, flags);
    if flags.check_config || flags.print_config {
        for warning in &loaded.warnings {
            eprintln!("mqd: {warning}");
        }
        if flags.check_config {
            Security::open(&loaded.config)?;
            configured?;
        }
        let good = "the configuration is good\n".to_owned();
        return print(&if flags.check_config { good } else { config::print(&loaded) });
    }
    serve(&loaded, &configured?).await
}

/// Finds the files that the configuration puts into the data directory.
fn configured_files(config: &Config, flags: &Serve) -> Result<ConfiguredFiles, DataDirError> {
    let mut files = Vec::from_iter(flags.config.clone().map(|file| ("--config", file)));
    for (key, url) in [("store.url", &config.store.url), ("store.restore_url", &config.store.restore_url)] {
        if let Ok(mq_broker::StoreLocation::Directory(directory)) = url.parse() {
            files.push((key, directory));
        }
    }
    let keys_file = if config.oidc.keys.contains("://") { "" } else { &config.oidc.keys };
    for (key, text) in [
        ("audit.file", config.audit.file.as_str()),
        ("security.admin_password_file", &config.security.admin_password_file),
        ("security.initial_password_file", &config.security.initial_password_file),
        ("peer.secret_file", &config.peer.secret_file),
        ("cluster.state_file", &config.cluster.state_file),
        ("oidc.keys", keys_file),
        ("oidc.ca_file", &config.oidc.ca_file),
        ("store.credentials_file", &config.store.credentials_file),
        ("store.ca_file", &config.store.ca_file),
        ("store.restore_credentials_file", &config.store.restore_credentials_file),
    ] {
        files.extend(path(text).map(|file| (key, file)));
    }
    for (key, text) in [("tls.dir", &config.tls.dir), ("tls.peer_dir", &config.tls.peer_dir)] {
        let Some(directory) = path(text) else { continue };
        // The files are named too, since the directory may be the data directory itself.
        files.extend(
            [tls::CERTIFICATE_FILE, tls::KEY_FILE, tls::CA_FILE].map(|name| (key, directory.join(name))),
        );
        files.push((key, directory));
    }
    ConfiguredFiles::find(&config.broker.data_dir, &files)
}

/// Prints to stdout. A closed pipe is no error (`mqd --print-config | head`).
pub(crate) fn print(text: &str) -> anyhow::Result<()> {
    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => written.context("could not write to stdout"),
    }
}

async fn serve(loaded: &LoadedConfig, configured: &ConfiguredFiles) -> anyhow::Result<()> {
    let LoadedConfig { config, warnings, .. } = loaded;
    // Listen for signals first, so that a stop during recovery is not lost.
    let mut signals = Signals::listen().context("could not install signal handlers")?;
    crate::setup::mark_new_directory(config)?;
    configured.claim_data_dir(BrokerId(config.broker.id))?;
    let audit = path(&config.audit.file).map(|path| {
        configured.create_directory_of(&path)?;
        let opened = File::options().append(true).create(true).mode(0o600).open(&path);
        opened.with_context(|| format!("could not open {} (audit.file)", path.display()))
    });
    let level_handle = telemetry::start(&config.telemetry.level, config.telemetry.format, audit.transpose()?);
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    let config = &crate::memory::fit_defaults(config.clone(), &|key| loaded.is_set(key));
    let mut running = tokio::select! {
        started = RunningBroker::start(config, &loaded.declared, level_handle) => started?,
        signal = signals.stop() => {
            tracing::info!(signal, "stopped while starting");
            return Ok(());
        }
    };
    let mut is_announced = false;
    let failure = loop {
        tokio::select! {
            signal = signals.stop() => {
                tracing::info!(signal, timeout = ?config.broker.stop_timeout, "stopping: answering what is in flight");
                break None;
            }
            () = until_ready(running.broker.clone()), if !is_announced => is_announced = true,
            error = running.failed() => break Some(error),
        }
        announce(config, &running);
        notify_systemd(NotifyState::Ready);
    };
    notify_systemd(NotifyState::Stopping);
    signals.exit_at_next();
    let stopped = running.stop(config.broker.stop_timeout).await;
    match failure {
        Some(error) => return Err(error),
        None => stopped?,
    }
    tracing::info!("stopped");
    Ok(())
}

/// Waits until a rolling restart may continue with the next broker.
async fn until_ready(broker: Broker) {
    broker.caught_up().await;
    if let Some(fault) = broker.authentication_fault() {
        tracing::warn!("the broker is not ready, because it cannot authenticate clients: {fault}");
    }
    while broker.authentication_fault().is_some() {
        tokio::time::sleep(AUTHENTICATION_POLL_INTERVAL).await;
    }
}

/// Does nothing unless a unit with `Type=notify` has started this process.
fn notify_systemd(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "could not tell systemd how the broker is (NOTIFY_SOCKET)");
    }
}

/// Reports that the broker is ready, and its addresses: as a line on stdout for people and scripts, or as a log entry
/// in JSON. Errors are ignored, because nobody has to read stdout.
fn announce(config: &Config, running: &RunningBroker) {
    if config.telemetry.format == LogFormat::Json {
        return log_ready(config, running);
    }
    let (version, broker) = (env!("CARGO_PKG_VERSION"), config.broker.id);
    let (grpc, admin, data) = (running.grpc_address, running.admin_address, config.broker.data_dir.display());
    let ms = running.start_duration.as_millis();
    let recovered = match running.partition_count {
        0 => "no partitions yet".to_owned(),
        1 => format!("1 partition recovered in {ms} ms"),
        many => format!("{many} partitions recovered in {ms} ms"),
    };
    let (with_tls, scheme) = if config.tls.dir.is_empty() { ("", "http") } else { (" (TLS)", "https") };
    let ports =
        String::from_iter(running.ports.iter().map(|(name, all)| format!(", {name} {all}{with_tls}")));
    let line = format!(
        "mqd {version} is ready: gRPC {grpc}{with_tls}{ports}, admin {scheme}://{admin}, broker {broker}, data {data}, {recovered}, \
         console {}",
        running.console_url(config)
    );
    let _ = writeln!(std::io::stdout(), "{line}");
}
