//! A prost codec for gRPC streams that allocates only the space that each message needs.
//!
//! The default tonic codec keeps 8 KiB per direction even for a stream that is idle for days, and grows the buffer for
//! a large message by repeated doubling.

use std::marker::PhantomData;

use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, EncodeBuf, Encoder};
use tonic_prost::ProstDecoder;

/// The initial size of a stream's buffer.
const BUFFER_BYTES: usize = 512;

/// Messages are batched up to this size before they are sent, as in tonic.
const LEAVES_AT_BYTES: usize = 32 << 10;

/// A codec that encodes `T` and decodes `U`.
#[derive(Debug, Clone)]
pub struct SparingCodec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for SparingCodec<T, U> {
    fn default() -> Self {
        SparingCodec(PhantomData)
    }
}

impl<T, U> Codec for SparingCodec<T, U>
where
    T: Message + 'static,
    U: Message + Default + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = SparingEncoder<T>;
    type Decoder = ProstDecoder<U>;

    fn encoder(&mut self) -> SparingEncoder<T> {
        SparingEncoder(PhantomData)
    }

    fn decoder(&mut self) -> ProstDecoder<U> {
        ProstDecoder::new(settings())
    }
}

#[derive(Debug, Clone)]
pub struct SparingEncoder<T>(PhantomData<T>);

impl<T: Message> Encoder for SparingEncoder<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, item: T, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.reserve(item.encoded_len());
        item.encode(buffer).map_err(|error| Status::internal(error.to_string()))
    }

    fn buffer_settings(&self) -> BufferSettings {
        settings()
    }
}

fn settings() -> BufferSettings {
    BufferSettings::new(BUFFER_BYTES, LEAVES_AT_BYTES)
}
