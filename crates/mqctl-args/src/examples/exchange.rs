//! The examples below the help texts of the commands about exchanges.

pub(crate) const EXCHANGE: &str = "\
Examples:
  mqctl exchange list
  mqctl exchange describe events
  mqctl exchange describe events --route eu.order.paid

AMQP's clients declare exchanges and bindings. You see the exchanges and queues that you may describe.";

pub(crate) const LIST: &str = "\
Examples:
  mqctl exchange list
  mqctl exchange list --vhost prod
  mqctl exchange list -o json";

pub(crate) const DESCRIBE: &str = "\
Examples:
  mqctl exchange describe events --vhost prod
  mqctl exchange describe events --route eu.order.paid
  mqctl exchange describe amq.headers --route any -H format=pdf --typed-header pages=3

--route publishes nothing. Queues and exchanges that you may not describe are left out, with what lies behind them.";
