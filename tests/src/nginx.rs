//! nginx in the foreground and without root, for tests that put a proxy in front of brokers.

use std::fmt::Display;
use std::path::Path;
use std::process::Command;

/// Writes the configuration into `dir`, where nginx keeps all its files, and returns the command that starts it.
/// `directives` are those of the `http` block.
pub fn command(dir: &Path, directives: &str) -> Command {
    // The default paths are writable only by root.
    let kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary_paths = String::from_iter(kinds.map(|kind| format!("{kind}_temp_path {kind}; ")));
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; events {{}}
        http {{
            access_log off; {temporary_paths}
            {directives}
        }}"
    );
    std::fs::write(dir.join("nginx.conf"), config).expect("the directory is writable");

    let mut command = Command::new("nginx");
    command.arg("-p").arg(dir).args(["-c", "nginx.conf", "-e", "nginx.log"]);
    command
}

/// The directive that defines a group of servers, which get the requests in turn.
pub fn upstream(name: &str, addresses: &[impl Display]) -> String {
    let servers = String::from_iter(addresses.iter().map(|address| format!("server {address}; ")));
    format!("upstream {name} {{ {servers} }}")
}
