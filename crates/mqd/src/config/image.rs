//! Finds values of the file that undo an image's defaults by mistake. A copy of the example file does so: it sets every
//! key, to values that suit a broker outside a container.

use super::first_start::has_broker;
use super::message::shown;
use super::{Config, LoadedConfig, Source};

impl LoadedConfig {
    /// `of_image` has the values that hold without file, environment and flags.
    pub(super) fn compare_with_image(&mut self, of_image: &Config, problems: &mut Vec<String>) {
        let in_file = |key| Some(self.source(key)).filter(|source| matches!(source, Source::File { .. }));
        if let Some(at) = in_file("broker.data_dir")
            && of_image.broker.data_dir != Config::default().broker.data_dir
            && has_broker(&of_image.broker.data_dir)
            && !has_broker(&self.config.broker.data_dir)
        {
            let [configured, of_image] =
                [&self.config, of_image].map(|config| shown(&config.broker.data_dir.to_string_lossy()));
            problems.push(format!(
                "{at}: broker.data_dir is {configured}, which has no broker's data, while the image's {of_image} has; \
                 remove the line to go on with that data, or pass --data-dir to start an empty broker"
            ));
        }
        if let Some(at) = in_file("grpc.listen")
            && !of_image.grpc.listen.ip().is_loopback()
            && self.config.grpc.listen.ip().is_loopback()
        {
            let (configured, of_image) = (self.config.grpc.listen, of_image.grpc.listen);
            self.warnings.push(format!(
                "{at}: grpc.listen is {configured}, which no client outside the container can reach; remove the line to \
                 use the image's {of_image}"
            ));
        }
    }
}
