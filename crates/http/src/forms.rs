//! Cross-origin HTML forms. A queue can accept forms from one origin, configured with `handfast queue form`.
//!
//! The form's fields become a message, and the browser is redirected to the URL stored in the queue's settings, never
//! to one from the request.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::{FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use handfast_client::{Message, RefusalCode, SendOptions};
use handfast_import::SubmittedForm;
use handfast_protocol::settings::{FormValues, WebForm};
use handfast_protocol::{QueueName, check_order_key};
use handfast_queue::leader::{Request as QueueRequest, Response as QueueResponse};
use handfast_state_machine::{Request as CoreRequest, Response as CoreResponse};

use super::accepted::Accepted;
use super::body::{Content, has_content_type};
use super::caller::Caller;
use super::limits::{FORM_ADDRESSES_MAX, FORMS_A_SECOND_MAX};
use super::parameters::QueueInPath;
use super::{Gateway, Problem, ROOT};
use handfast_server::auth::authenticator::ConnectionInfo;
use handfast_server::net::refusals::Refused;

/// The content type of a plain HTML form.
const FORM: &[u8] = b"application/x-www-form-urlencoded";

/// The content type of a form with file uploads. It is recognised only to return a specific error.
const MULTIPART: &[u8] = b"multipart/form-data";

/// A proxy appends its client's address to this header.
const FORWARDED_FOR: &str = "x-forwarded-for";

/// The origin of a request that looks like a cross-origin form. The middleware passes such a request without
/// authentication, and only [`take`] handles it.
#[derive(Debug, Clone)]
pub struct CrossOriginForm(String);

impl CrossOriginForm {
    /// Returns `None` unless the request is a form submission to a queue.
    pub fn of(request: &Request) -> Option<CrossOriginForm> {
        let path = request.uri().path().strip_prefix(ROOT)?;
        let is_send = path.starts_with("/queues/") && path.ends_with("/messages") && request.method() == Method::POST;
        let is_form = [FORM, MULTIPART].iter().any(|kind| has_content_type(request.headers(), kind));
        let mut origins = request.headers().get_all(header::ORIGIN).iter();
        match (origins.next()?.to_str(), origins.next()) {
            (Ok(origin), None) if is_send && is_form => Some(CrossOriginForm(origin.to_owned())),
            _ => None,
        }
    }
}

/// Middleware that handles cross-origin forms and passes all other requests on.
pub async fn take(State(gateway): State<Gateway>, request: Request, next: Next) -> Response {
    let Some(page) = request.extensions().get::<CrossOriginForm>().cloned() else { return next.run(request).await };
    let (parts, body) = request.into_parts();
    match send(&gateway, page, parts, body).await {
        Ok(then) => (StatusCode::SEE_OTHER, [(header::LOCATION, then)]).into_response(),
        Err(problem) => problem.into_response(),
    }
}

/// Sends the message and returns the redirect URL.
async fn send(gateway: &Gateway, page: CrossOriginForm, mut parts: Parts, body: Body) -> Result<String, Problem> {
    let connection = parts.extensions.get::<ConnectionInfo>().cloned().ok_or_else(foreign)?;
    gateway.forms.count(sender(&connection, &parts.headers), Instant::now())?;
    let QueueInPath(queue) = QueueInPath::from_request_parts(&mut parts, &()).await?;
    if page.0 == "null" {
        let cause = "the browser hid the origin (Origin: null), as it does for sandboxed pages, local files and pages with \
             Referrer-Policy no-referrer or same-origin; add <meta name=\"referrer\" content=\"strict-origin\"> to \
             the page";
        return Err(forbidden(format!("{}, except for forms from a configured origin; {cause}", Refused::Origin)));
    }
    // A wrong origin, a queue without a form and a missing queue all get the same response (S7).
    let (form, values) =
        form_of(gateway, &queue).await?.filter(|(form, _)| form.origin() == page.0).ok_or_else(foreign)?;
    Accepted::check_form(&parts)?;
    if !has_content_type(&parts.headers, FORM) {
        return Err(Problem::unsupported(
            "multipart forms and file uploads are not supported; remove enctype from the form",
        ));
    }
    let authenticator = &gateway.sessions.resources.stats.authenticator;
    let principal = authenticator.authenticate_form(&connection, &queue).ok_or_else(|| {
        forbidden(format!(
            "the form has no permission to send to {queue}; an administrator can grant it with: handfast queue form"
        ))
    })?;
    let caller = Caller::new(gateway.sessions.clone(), principal);
    let taken = gateway.bodies.take(caller.user(), Content::Json, &parts.headers, body).await?;
    // A complete form has arrived, so stop treating this as an idle unauthenticated connection.
    if let Some(unauthenticated) = &connection.unauthenticated {
        unauthenticated.mark_authenticated();
    }
    let submitted = SubmittedForm::read(&taken.bytes, values);
    let SubmittedForm { body, once, key } = submitted.map_err(|error| Problem::malformed(error.to_string()))?;
    let message = Message { body: body.into(), ..Message::default() };
    key.as_deref().map(check_order_key).transpose().map_err(|error| Problem::malformed(format!("_key: {error}")))?;
    let options = once.into_iter().fold(SendOptions::new().each_key(vec![key]), SendOptions::once);
    caller.client().await?.send_with(queue.as_str(), message, options).await?;
    Ok(form.then().to_owned())
}

/// Returns the client's IP address. Behind a local proxy, that is the last address in `X-Forwarded-For`.
fn sender(connection: &ConnectionInfo, headers: &HeaderMap) -> Option<IpAddr> {
    let named =
        || headers.get_all(FORWARDED_FOR).iter().next_back()?.to_str().ok()?.rsplit(',').next()?.trim().parse().ok();
    match connection.from {
        Some(from) if !from.to_canonical().is_loopback() => Some(from),
        from => named().or(from),
    }
}

fn foreign() -> Problem {
    forbidden(Refused::Origin.to_string())
}

fn forbidden(detail: String) -> Problem {
    Problem::new(StatusCode::FORBIDDEN, RefusalCode::AccessDenied, detail)
}

async fn form_of(gateway: &Gateway, queue: &QueueName) -> Result<Option<(WebForm, FormValues)>, Problem> {
    match gateway.sessions.core.send_request(CoreRequest::Queue(QueueRequest::ShowQueue { name: queue.clone() })).await
    {
        Ok(Ok(CoreResponse::Queue(QueueResponse::Queue(view)))) => {
            let values = view.settings.form_values.unwrap_or(FormValues::Text);
            Ok(view.settings.form.clone().map(|form| (form, values)))
        }
        Ok(_) => Ok(None),
        Err(_) => {
            let text = "the server is stopping; retry shortly";
            Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, RefusalCode::Stopping, text))
        }
    }
}

/// Rate-limits form submissions per IP address.
#[derive(Debug, Default)]
pub struct FormCounter(Mutex<BTreeMap<IpAddr, (Instant, u32)>>);

impl FormCounter {
    /// `from`: `None` for the local socket.
    fn count(&self, from: Option<IpAddr>, now: Instant) -> Result<(), Problem> {
        let from = from.unwrap_or(Ipv6Addr::UNSPECIFIED.into()).to_canonical();
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        counts.retain(|_, (begun, _)| now - *begun < Duration::from_secs(1));
        let (begun, count) = counts.get(&from).copied().unwrap_or((now, 0));
        if count >= FORMS_A_SECOND_MAX || count == 0 && counts.len() >= FORM_ADDRESSES_MAX {
            let text = "too many form submissions from your address; go back and retry shortly";
            return Err(Problem::new(StatusCode::TOO_MANY_REQUESTS, RefusalCode::TooMuch, text));
        }
        counts.insert(from, (begun, count + 1));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_sends_ten_forms_a_second() {
        let (counter, now) = (FormCounter::default(), Instant::now());
        let [one, other] = ["192.0.2.1", "192.0.2.2"].map(|address| address.parse().ok());
        let count = |from, millis| counter.count(from, now + Duration::from_millis(millis)).is_ok();
        assert!((0..10).all(|millis| count(one, millis)));
        assert!(!count(one, 999) && count(other, 999) && count(one, 1000));
    }
}
