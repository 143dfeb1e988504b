//! A shop whose orders pass through two queue managers, two databases and a service. README.md has the picture.

pub mod fulfilment;
pub mod shipping;
pub mod shop;
pub mod stock;

#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub struct Order {
    pub id: i64,
    pub cents: i64,
}
