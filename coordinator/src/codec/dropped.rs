//! Serialization of the record of dropped tables, which exists from feature level 24.

use bytes::Bytes;
use handfast_protocol::{Timestamp, Watermark};
use serde::{Deserialize, Serialize};

use super::{IdForm, RecordUnreadable, decode, encode_whole};
use crate::state::{Dropped, Recreated};

#[derive(Debug, Serialize, Deserialize)]
struct DroppedForm {
    through: IdForm,
    commits: u64,
    recreated: Option<(IdForm, u64, u64)>,
}

pub(crate) fn encode_dropped(&Dropped { through, commits, recreated }: &Dropped) -> Bytes {
    let recreated = recreated.map(|Recreated { through, start }| (through.into(), start.commits, start.time.0));
    encode_whole(&DroppedForm { through: through.into(), commits, recreated })
}

pub(crate) fn decode_dropped(bytes: &[u8]) -> Result<Dropped, RecordUnreadable> {
    let DroppedForm { through, commits, recreated } = decode(bytes)?;
    let recreated = recreated.map(|(through, commits, time)| Recreated {
        through: through.into(),
        start: Watermark { commits, time: Timestamp(time) },
    });
    Ok(Dropped { through: through.into(), commits, recreated })
}
