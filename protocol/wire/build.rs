//! Compiles the `.proto` files with protox, so that the build does not need `protoc`.

use prost::Message;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(["handfast.proto", "resource_manager.proto"], ["proto"])?;
    let out = std::path::PathBuf::from(std::env::var_os("OUT_DIR").ok_or("cargo names a place for what is built")?);
    std::fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;
    // `received` is three times larger than any other response. Boxing it keeps all responses small and cheap to move.
    let build = tonic_prost_build::configure().bytes(".").btree_map(".").boxed("Reply.answer.received");
    // Most messages have no options.
    let build = build.boxed("NewMessage.options").boxed("Received.options").boxed("Received.retry");
    let build = build.boxed("Received.follows");
    let build = build.boxed("DeliveredMessage.return_path").boxed("Fetched.request.deliver");
    let build = build.boxed("Reply.answer.directory").boxed("TransactionOutcome.blame");
    let build = build.boxed("Enlisted.script").boxed("Enlisted.script_without_xa").boxed("ReportOutcome.blame");
    build.codec_path("crate::SparingCodec").compile_fds(descriptors)?;
    Ok(())
}
