//! The keys under `[telemetry]`: mqd's own log.

use crate::config::declare::section;
use crate::config::{LogFormat, LogLevel};

section! {
    [telemetry]
    /// The log level: error, warn, info, debug, trace or off; also by module, as in "info,mq_raft=debug".
    /// Change it while mqd runs: curl -X PUT -d debug http://127.0.0.1:9652/log-level
    level: LogLevel = LogLevel::info();
    /// The format of the log on stderr: "text" for people, "json" for machines.
    format: LogFormat = LogFormat::Text;
}
