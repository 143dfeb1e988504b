//! The gRPC header with which a coordinator before wire version 25 lets a queue manager defer a commit. In a request it
//! says that other branches have yet to commit, and in the response that the branch is therefore still prepared.

use tonic::metadata::{MetadataMap, MetadataValue};

const DEFERRAL: &str = "handfast-deferral";

pub fn set_deferral(headers: &mut MetadataMap) {
    headers.insert(DEFERRAL, MetadataValue::from_static("true"));
}

pub fn has_deferral(headers: &MetadataMap) -> bool {
    headers.get(DEFERRAL).is_some_and(|value| value == "true")
}
