//! The steps of a traced route.

use mq_broker::image::Binding;

/// One step of a message, from an exchange to a queue or to another exchange.
#[derive(Clone, Debug)]
pub enum Hop<'a> {
    /// Through a binding.
    Binding(&'a Binding),
    /// From the default exchange to the queue with this name.
    Default(&'a str),
    /// To the alternate exchange, because no binding has matched.
    Alternate {
        /// The exchange without a match.
        source: String,
        /// The alternate exchange of `source`.
        destination: String,
    },
}

impl Hop<'_> {
    /// The exchange that the message comes from.
    pub fn source(&self) -> &str {
        match self {
            Hop::Binding(binding) => &binding.source,
            Hop::Default(_) => "",
            Hop::Alternate { source, .. } => source,
        }
    }

    /// The queue or the exchange that it goes to.
    pub fn destination(&self) -> &str {
        match self {
            Hop::Binding(binding) => &binding.destination,
            Hop::Default(queue) => queue,
            Hop::Alternate { destination, .. } => destination,
        }
    }

    /// Whether the destination is an exchange.
    pub fn is_to_exchange(&self) -> bool {
        match self {
            Hop::Binding(binding) => binding.is_to_exchange,
            Hop::Default(_) => false,
            Hop::Alternate { .. } => true,
        }
    }
}
