//! OpenTelemetry traces of the triggers in this process. They are off unless the environment names a collector.
//!
//! ```text
//! variables   reads the standard `OTEL_` variables
//! collector   posts spans, on the thread of the SDK's batch processor
//! context     the W3C trace context in the headers of a message
//! span        one span, by the messaging conventions that the clients follow
//! ```

mod collector;
mod context;
mod span;
mod variables;

use std::sync::OnceLock;

use opentelemetry::trace::TracerProvider;
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::{BatchSpanProcessor, SdkTracer, SdkTracerProvider};

pub(crate) use context::{TraceHeaders, copy_context};
pub(crate) use span::Span;
use variables::VariableError;

use crate::limits::SPANS_FLUSHED_WITHIN;

const SCHEMA_URL: &str = "https://opentelemetry.io/schemas/1.37.0";

/// All triggers of a process share its environment, so they share the tracer too.
static TRACER: OnceLock<SdkTracer> = OnceLock::new();

pub(crate) fn is_on() -> bool {
    TRACER.get().is_some()
}

/// Exports spans until it is dropped. The drop blocks for a few seconds if the collector does not take the last ones.
#[derive(Debug)]
pub struct Telemetry(SdkTracerProvider);

impl Telemetry {
    /// Turns tracing on if the environment asks for it. Call it once, before any trigger runs. It does not connect.
    ///
    /// Platforms set these variables for every process, so an unsupported value must not stop a trigger.
    pub fn start() -> Option<Telemetry> {
        Self::try_start().inspect_err(|error| tracing::warn!("tracing is off because of {error}")).ok().flatten()
    }

    fn try_start() -> Result<Option<Telemetry>, VariableError> {
        let Some(settings) = variables::read(&|name| std::env::var_os(name))? else { return Ok(None) };
        let exporter = collector::exporter(&settings)?;
        for ignored in &settings.ignored {
            tracing::warn!("ignoring a value of {ignored}");
        }
        let resource = Resource::builder_empty()
            .with_detector(Box::new(TelemetryResourceDetector))
            .with_attributes(settings.resource.into_iter().map(|(name, value)| KeyValue::new(name, value)));
        let provider = SdkTracerProvider::builder()
            .with_resource(resource.build())
            .with_sampler(settings.sampler)
            .with_span_processor(BatchSpanProcessor::builder(exporter).with_batch_config(settings.batch).build())
            .build();
        let scope = InstrumentationScope::builder("handfast").with_version(env!("CARGO_PKG_VERSION"));
        TRACER.get_or_init(|| provider.tracer_with_scope(scope.with_schema_url(SCHEMA_URL).build()));
        Ok(Some(Telemetry(provider)))
    }
}

impl Drop for Telemetry {
    fn drop(&mut self) {
        if self.0.shutdown_with_timeout(SPANS_FLUSHED_WITHIN).is_err() {
            tracing::warn!("the last spans are lost, because the collector took over {SPANS_FLUSHED_WITHIN:?}");
        }
    }
}
