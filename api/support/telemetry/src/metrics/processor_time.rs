//! The processor time of this process, exactly: Prometheus' own figure has whole seconds, which is
//! too coarse for a chart.

use std::time::Duration;

use prometheus::core::{Collector, Desc};
use prometheus::proto::{Counter, Metric, MetricFamily, MetricType};
use rustix::time::{ClockId, clock_gettime};

const NAME: &str = "aerodb_processor_seconds_total";

/// Shows the processor time of this process in `/metrics`.
#[derive(Debug)]
pub struct ProcessorTime(Desc);

impl ProcessorTime {
    /// The figure, to be registered once.
    ///
    /// # Errors
    /// None that happen: its name is valid.
    pub fn new() -> Result<Self, prometheus::Error> {
        let help = "Total CPU time of this node's process, in seconds.";
        Desc::new(NAME.to_owned(), help.to_owned(), Vec::new(), Default::default()).map(Self)
    }
}

impl Collector for ProcessorTime {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.0]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let used = clock_gettime(ClockId::ProcessCPUTime);
        let seconds = u64::try_from(used.tv_sec).unwrap_or(0);
        let nanos = u32::try_from(used.tv_nsec).unwrap_or(0);
        let mut counter = Counter::default();
        counter.set_value(Duration::new(seconds, nanos).as_secs_f64());
        let mut metric = Metric::default();
        metric.set_counter(counter);
        let mut family = MetricFamily::default();
        family.set_name(NAME.to_owned());
        family.set_help(self.0.help.clone());
        family.set_field_type(MetricType::COUNTER);
        family.set_metric(vec![metric]);
        vec![family]
    }
}
