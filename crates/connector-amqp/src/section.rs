//! The keys of `[amqp]` and `[from.amqp]`.

use std::path::Path;

use handfast_connector::{Endpoint, EndpointKeys, Schemes, SettingError, Spanned, parse_field};
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use crate::action::AmqpAction;
use crate::broker::{Broker, Routing};
use crate::limits::NAME_BYTES_MAX;
use crate::source::AmqpSource;

const SCHEMES: Schemes = Schemes { plain: ("amqp", 5672), tls: ("amqps", 5671), has_starttls: false };

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Section {
    url: Spanned<String>,
    address: Spanned<String>,
    password_env: Option<Spanned<String>>,
    ca_file: Option<Spanned<String>>,
    routing_key: Option<Spanned<String>>,
}

impl Section {
    /// Checks the values, but does not connect. Paths are relative to `directory`.
    pub fn action(&self, directory: &Path) -> Result<AmqpAction, SettingError> {
        self.broker(directory).map(AmqpAction::new)
    }

    /// Like [`Self::action`].
    pub fn source(&self, directory: &Path) -> Result<AmqpSource, SettingError> {
        if let Some(key) = &self.routing_key {
            return Err(SettingError::at(key, "routing_key belongs to [amqp]; a source keeps each message's own"));
        }
        self.broker(directory).map(AmqpSource::new)
    }

    fn broker(&self, directory: &Path) -> Result<Broker, SettingError> {
        let (password_env, ca_file) = (self.password_env.as_ref(), self.ca_file.as_ref());
        let keys = EndpointKeys { url: &self.url, password_env, token_env: None, token_file: None, ca_file };
        let endpoint = Endpoint::new(keys, SCHEMES, directory)?;
        let wrong = |what: &str| SettingError::at(&self.url, what);
        if endpoint.url().query().is_some() {
            return Err(wrong("the URL has options after ?, and none is supported; remove them"));
        }
        if endpoint.user().is_some() && password_env.is_none() {
            return Err(wrong("the URL has a user; name the variable with its password in password_env"));
        }
        let path = endpoint.url().path().strip_prefix('/').filter(|path| !path.is_empty());
        let virtual_host = path.map(|path| {
            let name = percent_decode_str(path).decode_utf8().ok().filter(|name| is_name(name) && !path.contains('/'));
            name.map(String::from).ok_or_else(|| {
                wrong("the URL's path must be one virtual host, with / written as %2F; the queue belongs into address")
            })
        });
        let virtual_host = virtual_host.transpose()?;
        if !is_name(self.address.get_ref()) {
            let what = format!("address must be one line of 1 to {NAME_BYTES_MAX} bytes, such as \"/queues/orders\"");
            return Err(SettingError::at(&self.address, what));
        }
        let routing = self.routing_key.as_ref().map(|key| self.routing(key)).transpose()?;
        Ok(Broker { endpoint, virtual_host, address: self.address.get_ref().clone(), routing })
    }

    fn routing(&self, key: &Spanned<String>) -> Result<Routing, SettingError> {
        let exchange = self.address.get_ref().strip_prefix("/exchanges/");
        if exchange.is_none_or(|name| name.is_empty() || name.contains('/')) {
            return Err(SettingError::at(&self.address, "with routing_key, the address must be \"/exchanges/NAME\""));
        }
        let what = "routing_key must be \"keep\" or a field such as \":event\"; a fixed key belongs into address";
        match key.get_ref().as_str() {
            "keep" => Ok(Routing::Kept),
            text => parse_field(text).map(Routing::Field).ok_or_else(|| SettingError::at(key, what)),
        }
    }
}

fn is_name(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker(url: &str, address: &str) -> Result<Broker, SettingError> {
        let spanned = |text: &str| Spanned::new(0..0, text.to_owned());
        Section { url: spanned(url), address: spanned(address), password_env: None, ca_file: None, routing_key: None }
            .broker(Path::new(""))
    }

    #[test]
    fn the_path_is_the_virtual_host() {
        for (path, expected) in [("", None), ("/", None), ("/%2F", Some("/")), ("/a%20b", Some("a b"))] {
            let broker = broker(&format!("amqp://localhost{path}"), "orders").unwrap();
            assert_eq!(broker.virtual_host.as_deref(), expected);
        }
    }

    #[test]
    fn settings_without_effect_are_refused() {
        for (url, address, expected) in [
            ("amqp://localhost?heartbeat=5", "orders", "options after ?"),
            ("amqp://shop@localhost", "orders", "password_env"),
            ("amqp://localhost/queues/orders", "orders", "the queue belongs into address"),
            ("amqp://localhost", "", "address must be"),
            ("amqp://localhost", "a\nb", "address must be"),
        ] {
            assert!(broker(url, address).unwrap_err().what.contains(expected), "{url} {address}");
        }
    }

    #[test]
    fn equal_ids_from_other_places_or_with_other_bodies_have_other_keys() {
        let key = |url, address, body: &[u8]| broker(url, address).unwrap().once_id(b"1", &[body]);
        let first = key("amqp://localhost", "a", b"x");
        assert_eq!(first, key("amqp://localhost:5672/", "a", b"x"));
        assert_ne!(first, key("amqp://localhost", "a", b"y"));
        assert_ne!(first, key("amqp://localhost", "b", b"x"));
        assert_ne!(first, key("amqp://localhost/shop", "a", b"x"));
        assert_ne!(first, key("amqp://localhost:5673", "a", b"x"));
    }
}
