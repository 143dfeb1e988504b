//! The text of the .proto files, and its compilation.

use protox::file::{File, FileResolver};
use protox::prost_reflect::DescriptorPool;
use sha2::{Digest, Sha256};

#[derive(Clone, Debug)]
pub struct Sources {
    pub handfast: String,
    pub resource_manager: String,
}

impl Sources {
    pub(crate) fn compile(&self) -> Result<DescriptorPool, String> {
        let mut compiler = protox::Compiler::with_file_resolver(self.clone());
        compiler.open_files(["handfast.proto", "resource_manager.proto"]).map_err(|error| format!("{error:?}"))?;
        Ok(compiler.descriptor_pool())
    }

    /// Returns the SHA-256 of `handfast.proto` without comments and white space. Each client's tests compute it too, to
    /// detect stale code without a parser.
    pub(crate) fn digest(&self) -> String {
        let code = self.handfast.lines().map(|line| line.split_once("//").map_or(line, |(code, _)| code));
        let packed: String = code.flat_map(str::split_ascii_whitespace).collect();
        Sha256::digest(packed).iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

impl FileResolver for Sources {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match name {
            "handfast.proto" => File::from_source(name, &self.handfast),
            "resource_manager.proto" => File::from_source(name, &self.resource_manager),
            _ => Err(protox::Error::file_not_found(name)),
        }
    }
}
