//! Pagination. The `Link` header carries the relative URL of the next page (RFC 8288).

use axum::Json;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use url::form_urlencoded::Serializer;
use utoipa::IntoParams;

use super::Problem;
use super::limits::{PAGE_DEFAULT, PAGE_MAX};

/// The pagination parameters of a list request.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Pagination {
    /// Pagination cursor, taken from the `Link` header of the previous page.
    pub after: Option<String>,
    /// Maximum number of items per page.
    #[param(value_type = Option<u32>, minimum = 1, maximum = 1000)]
    pub limit: Option<String>,
}

impl Pagination {
    pub fn limit(&self) -> Result<u32, Problem> {
        let Some(text) = &self.limit else { return Ok(PAGE_DEFAULT) };
        let limit = text.parse().ok().filter(|limit| (1..=PAGE_MAX).contains(limit));
        limit
            .ok_or_else(|| Problem::malformed(format!("limit: must be a number from 1 to {PAGE_MAX}, as in limit=100")))
    }

    /// Returns the query parameters of the page after `last`.
    pub fn next(&self, last: String) -> Vec<(&'static str, String)> {
        let limit = self.limit.clone().map(|limit| ("limit", limit));
        std::iter::once(("after", last)).chain(limit).collect()
    }

    /// Like [`Self::next`], and repeats the filters that the request has given.
    pub fn next_with<const N: usize>(
        &self,
        last: String,
        filters: [(&'static str, Option<String>); N],
    ) -> Vec<(&'static str, String)> {
        let given = filters.into_iter().filter_map(|(name, value)| Some((name, value?)));
        self.next(last).into_iter().chain(given).collect()
    }
}

/// A page. `next` has the parameters of the next one, if there may be one.
pub fn page<T: Serialize>(records: &[T], next: Option<Vec<(&str, String)>>) -> Response {
    let mut response = Json(records).into_response();
    if let Some(next) = next {
        let query = Serializer::new(String::new()).extend_pairs(next).finish();
        let link = HeaderValue::try_from(format!("<?{query}>; rel=\"next\"")).expect("it is ASCII");
        response.headers_mut().insert(header::LINK, link);
    }
    response
}
