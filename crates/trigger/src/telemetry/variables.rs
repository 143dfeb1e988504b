//! Reads the standard variables that concern traces. As their specification asks, an unsupported value is reported, and
//! its default applies. The SDK reads most of them too, but reports nothing, and takes numbers of any size.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use hyper::header::{HeaderName, HeaderValue};
use opentelemetry_sdk::trace::{BatchConfig, BatchConfigBuilder, Sampler};
use percent_encoding::percent_decode_str;

use crate::limits::{EXPORT_WITHIN, SPANS_QUEUED_MAX};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {what}")]
pub struct VariableError {
    name: String,
    what: String,
}

/// A variable that is set and not empty.
#[derive(Debug)]
pub struct Variable {
    name: String,
    pub value: String,
}

#[derive(Debug)]
pub struct Settings {
    /// With the path for traces.
    pub url: Variable,
    pub certificate: Option<Variable>,
    /// The exporter would take an empty variable for traces over the one for all signals.
    pub headers: HashMap<String, String>,
    pub timeout: Duration,
    /// The resource's attributes, which include `service.name`.
    pub resource: HashMap<String, String>,
    pub sampler: Sampler,
    pub batch: BatchConfig,
    /// The values that have no effect.
    pub ignored: Vec<VariableError>,
}

const SAMPLERS: [&str; 6] = [
    "always_on",
    "always_off",
    "traceidratio",
    "parentbased_always_on",
    "parentbased_always_off",
    "parentbased_traceidratio",
];

const UNSUPPORTED: [&str; 6] = [
    "OTEL_ATTRIBUTE_COUNT_LIMIT",
    "OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT",
    "OTEL_CONFIG_FILE",
    "OTEL_EXPERIMENTAL_CONFIG_FILE",
    "OTEL_LINK_ATTRIBUTE_COUNT_LIMIT",
    "OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT",
];

/// Returns `None` if tracing is off. Fails for a client certificate, because a setting that asks for protection must not
/// be ignored.
pub fn read(lookup: &dyn Fn(&str) -> Option<OsString>) -> Result<Option<Settings>, VariableError> {
    let mut environment = Environment { lookup, ignored: Vec::new() };
    let Some(mut url) = environment.of_exporter("ENDPOINT") else { return Ok(None) };
    if environment.is_disabled() {
        return Ok(None);
    }
    if let Some(variable) = ["CLIENT_CERTIFICATE", "CLIENT_KEY"].iter().find_map(|key| environment.of_exporter(key)) {
        return Err(variable.error("triggers do not support client certificates"));
    }
    if url.name == "OTEL_EXPORTER_OTLP_ENDPOINT" {
        url.value = format!("{}/v1/traces", url.value.trim_end_matches('/'));
    }
    environment.check_others();
    Ok(Some(Settings {
        url,
        certificate: environment.of_exporter("CERTIFICATE"),
        headers: environment.headers(),
        timeout: environment.timeout(),
        resource: environment.resource(),
        sampler: environment.sampler(),
        batch: environment.batch(),
        ignored: environment.ignored,
    }))
}

struct Environment<'l> {
    lookup: &'l dyn Fn(&str) -> Option<OsString>,
    ignored: Vec<VariableError>,
}

impl Environment<'_> {
    fn get(&self, name: &str) -> Option<Variable> {
        let value = (self.lookup)(name).filter(|value| !value.is_empty())?;
        Some(Variable { name: name.to_owned(), value: value.to_string_lossy().into_owned() })
    }

    /// The variable for traces takes precedence over that for all signals.
    fn of_exporter(&self, key: &str) -> Option<Variable> {
        self.get(&format!("OTEL_EXPORTER_OTLP_TRACES_{key}")).or_else(|| self.get(&format!("OTEL_EXPORTER_OTLP_{key}")))
    }

    fn is_disabled(&mut self) -> bool {
        self.one_of(self.get("OTEL_SDK_DISABLED"), &["true", "false"]) == Some("true")
            || self.one_of(self.get("OTEL_TRACES_EXPORTER"), &["otlp", "none"]) == Some("none")
    }

    /// Checks the variables that change nothing, and the limits that the SDK reads.
    fn check_others(&mut self) {
        for name in UNSUPPORTED {
            let found = self.get(name).map(|variable| variable.error("triggers do not support this variable"));
            self.ignored.extend(found);
        }
        for name in ["OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT", "OTEL_SPAN_LINK_COUNT_LIMIT"] {
            self.number(self.get(name), 0..=u32::MAX);
        }
        self.one_of(self.of_exporter("PROTOCOL"), &["http/protobuf"]);
        self.one_of(self.of_exporter("COMPRESSION"), &["none"]);
        let Some(Variable { name, value }) = self.get("OTEL_PROPAGATORS") else { return };
        for propagator in value.split_terminator(',') {
            let propagator = Variable { name: name.clone(), value: propagator.trim().to_owned() };
            // A message's `baggage` is passed on like any other header.
            self.one_of(Some(propagator), &["tracecontext", "baggage"]);
        }
    }

    fn headers(&mut self) -> HashMap<String, String> {
        self.pairs(self.of_exporter("HEADERS"), |name, value| {
            HeaderName::try_from(name).is_ok() && !value.is_empty() && HeaderValue::from_str(value).is_ok()
        })
    }

    fn timeout(&mut self) -> Duration {
        let of_exporter = self.milliseconds(self.of_exporter("TIMEOUT")).unwrap_or(EXPORT_WITHIN);
        of_exporter.min(self.milliseconds(self.get("OTEL_BSP_EXPORT_TIMEOUT")).unwrap_or(Duration::MAX))
    }

    fn resource(&mut self) -> HashMap<String, String> {
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let encoded = self.pairs(self.get("OTEL_RESOURCE_ATTRIBUTES"), |name, _| !name.is_empty());
        let mut resource = HashMap::from([("service.name".to_owned(), "handfast-trigger".to_owned())]);
        resource.extend(encoded.iter().map(|(name, value)| (decode(name), decode(value))));
        resource.extend(self.get("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name.value)));
        resource
    }

    fn sampler(&mut self) -> Sampler {
        let name = self.one_of(self.get("OTEL_TRACES_SAMPLER"), &SAMPLERS).unwrap_or("parentbased_always_on");
        let root = match name.trim_start_matches("parentbased_") {
            "always_on" => Sampler::AlwaysOn,
            "always_off" => Sampler::AlwaysOff,
            _ => Sampler::TraceIdRatioBased(self.number(self.get("OTEL_TRACES_SAMPLER_ARG"), 0.0..=1.0).unwrap_or(1.0)),
        };
        if name.starts_with("parentbased_") { Sampler::ParentBased(Box::new(root)) } else { root }
    }

    /// The defaults are those of the specification. The builder's own come from the unchecked variables.
    fn batch(&mut self) -> BatchConfig {
        let queued = self.number(self.get("OTEL_BSP_MAX_QUEUE_SIZE"), 1..=SPANS_QUEUED_MAX).unwrap_or(2048);
        let exported = self.number(self.get("OTEL_BSP_MAX_EXPORT_BATCH_SIZE"), 1..=SPANS_QUEUED_MAX).unwrap_or(512);
        let delay = self.milliseconds(self.get("OTEL_BSP_SCHEDULE_DELAY")).unwrap_or(Duration::from_secs(5));
        BatchConfigBuilder::default()
            .with_max_queue_size(queued as usize)
            .with_max_export_batch_size(exported as usize)
            .with_scheduled_delay(delay)
            .build()
    }

    fn one_of<'s>(&mut self, variable: Option<Variable>, supported: &[&'s str]) -> Option<&'s str> {
        let variable = variable?;
        let found = supported.iter().copied().find(|value| value.eq_ignore_ascii_case(&variable.value));
        if found.is_none() {
            let what = format!("triggers support {}, but not {:?}", supported.join(" or "), variable.value);
            self.ignored.push(variable.error(what));
        }
        found
    }

    fn number<N>(&mut self, variable: Option<Variable>, range: RangeInclusive<N>) -> Option<N>
    where
        N: FromStr + PartialOrd + Display,
    {
        let variable = variable?;
        let found = variable.value.parse::<N>().ok().filter(|number| range.contains(number));
        if found.is_none() {
            let what = format!("{:?} is not a number from {} to {}", variable.value, range.start(), range.end());
            self.ignored.push(variable.error(what));
        }
        found
    }

    fn milliseconds(&mut self, variable: Option<Variable>) -> Option<Duration> {
        self.number(variable, 1..=u32::MAX).map(|number| Duration::from_millis(number.into()))
    }

    /// The valid entries of a list. An invalid one is reported by its position, because it may be a secret.
    fn pairs(&mut self, list: Option<Variable>, is_valid: fn(&str, &str) -> bool) -> HashMap<String, String> {
        let mut pairs = HashMap::new();
        let Some(list) = list else { return pairs };
        for (index, entry) in list.value.split_terminator(',').enumerate() {
            match entry.split_once('=').map(|(name, value)| (name.trim(), value.trim())) {
                Some((name, value)) if is_valid(name, value) => {
                    pairs.insert(name.to_owned(), value.to_owned());
                }
                _ => self.ignored.push(list.error(format!("entry {} is not NAME=VALUE", index + 1))),
            }
        }
        pairs
    }
}

impl Variable {
    pub fn error(&self, what: impl Into<String>) -> VariableError {
        VariableError { name: self.name.clone(), what: what.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ON: &str = "EXPORTER_OTLP_ENDPOINT=http://localhost:4318/";

    /// The variables are written without `OTEL_`.
    fn settings(variables: &[&str]) -> Option<Settings> {
        let lookup = |name: &str| {
            variables.iter().find_map(|line| line.strip_prefix(&name[5..])?.strip_prefix('=').map(OsString::from))
        };
        read(&lookup).unwrap()
    }

    #[test]
    fn only_an_endpoint_turns_tracing_on() {
        let url = |variables: &[&str]| settings(variables).map(|found| found.url.value);
        let grpc = "EXPORTER_OTLP_PROTOCOL=grpc";
        for off in [&[grpc][..], &["EXPORTER_OTLP_ENDPOINT="], &[ON, grpc, "SDK_DISABLED=TRUE"]] {
            assert_eq!(url(off), None);
        }
        assert_eq!(url(&[ON, "TRACES_EXPORTER=none"]), None);
        assert_eq!(url(&[ON]).unwrap(), "http://localhost:4318/v1/traces");
        assert_eq!(url(&[ON, "EXPORTER_OTLP_TRACES_ENDPOINT=http://localhost/a"]).unwrap(), "http://localhost/a");
    }

    #[test]
    fn a_value_without_effect_is_reported() {
        for wrong in [
            "EXPORTER_OTLP_TRACES_PROTOCOL=http/json",
            "EXPORTER_OTLP_COMPRESSION=gzip",
            "EXPORTER_OTLP_HEADERS=Bearer hunter2",
            "EXPORTER_OTLP_TIMEOUT=10s",
            "ATTRIBUTE_VALUE_LENGTH_LIMIT=4095",
            "TRACES_EXPORTER=zipkin",
            "TRACES_SAMPLER=xray",
            "TRACES_SAMPLER_ARG=10",
            "PROPAGATORS=tracecontext,b3",
            "BSP_MAX_QUEUE_SIZE=0",
            "RESOURCE_ATTRIBUTES=shop",
            "SDK_DISABLED=1",
        ] {
            let ignored = settings(&[ON, wrong, "TRACES_SAMPLER=TraceIdRatio"]).unwrap().ignored;
            let [VariableError { name, what }] = &ignored[..] else { panic!("{wrong}: {ignored:?}") };
            assert_eq!(name.strip_prefix("OTEL_"), wrong.split('=').next());
            assert!(!what.contains("hunter2"), "{what}");
        }
    }
}
