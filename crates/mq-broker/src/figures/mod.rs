//! Figures for operators: metrics for Prometheus, the history for plots, and totals for lists.

pub(crate) mod history;
pub(crate) mod metrics;
mod queue_rates;
pub(crate) mod totals;
