//! Finds values of the file that undo an image's defaults by mistake. A copy of the example file does so: it sets every
//! key, to values that suit a broker outside a container.

use super::{Config, LoadedConfig, Problem, Source, Warning};
use std::path::Path;

/// The file that the data directory of every format has.
const META_FILE: &str = "broker.meta";

impl LoadedConfig {
    /// `of_image` has the values that hold without file, environment and flags.
    pub(super) fn compare_with_image(&mut self, of_image: &Config, problems: &mut Vec<Problem>) {
        let in_file = |key| Some(self.source(key)).filter(|source| matches!(source, Source::File { .. }));
        let has_broker = |directory: &Path| directory.join(META_FILE).exists();
        if let Some(at) = in_file("broker.data_dir")
            && of_image.broker.data_dir != Config::default().broker.data_dir
            && has_broker(&of_image.broker.data_dir)
            && !has_broker(&self.config.broker.data_dir)
        {
            let (configured, of_image) =
                (self.config.broker.data_dir.clone(), of_image.broker.data_dir.clone());
            problems.push(Problem::DataLeftBehind { at, configured, of_image });
        }
        if let Some(at) = in_file("grpc.listen")
            && !of_image.grpc.listen.ip().is_loopback()
            && self.config.grpc.listen.ip().is_loopback()
        {
            let (configured, of_image) = (self.config.grpc.listen, of_image.grpc.listen);
            self.warnings.push(Warning::LoopbackInImage { at, configured, of_image });
        }
    }
}
