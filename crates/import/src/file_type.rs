//! Recognises binary formats by their magic bytes, so that the error can name the format and a remedy.

use std::io::{BufRead, Chain, Cursor, Read};

use super::ImportError;

const SAVE_AS_CSV: &str = "save the sheet as CSV";
const EXPORT: &str = "export its data as CSV or JSON";
const CONVERT: &str = "convert it with: iconv -f UTF-32 -t UTF-8";

/// The first bytes of each format, its name, and the remedy.
const SIGNATURES: [(&[u8], &str, &str); 14] = [
    (
        b"PK\x03\x04",
        "a workbook (xlsx, ods) or another ZIP archive",
        "save the sheet as CSV, or unpack the archive with: unzip -p FILE",
    ),
    (b"\xD0\xCF\x11\xE0\xA1\xB1", "an Excel workbook (xls) or another Office file", SAVE_AS_CSV),
    (b"\x1F\x8B\x08", "compressed with gzip", "pipe it through: gzip -dc"),
    (b"BZh91AY&SY", "compressed with bzip2", "pipe it through: bzip2 -dc"),
    (b"\xFD7zXZ\0", "compressed with xz", "pipe it through: xz -dc"),
    (b"\x28\xB5\x2F\xFD", "compressed with zstd", "pipe it through: zstd -dc"),
    (b"\x04\x22\x4D\x18", "compressed with lz4", "pipe it through: lz4 -dc"),
    (b"7z\xBC\xAF\x27\x1C", "a 7z archive", "unpack it with: 7z e -so FILE"),
    (b"Rar!\x1A\x07", "a RAR archive", "unpack it first"),
    (b"%PDF-1.", "a PDF document", EXPORT),
    (b"PAR1\x15", "a Parquet file", EXPORT),
    (b"SQLite format 3\0", "a SQLite database", EXPORT),
    (b"\xFF\xFE\0\0", "text in UTF-32", CONVERT),
    (b"\0\0\xFE\xFF", "text in UTF-32", CONVERT),
];

/// Returns the whole input, unless it starts with the signature of a binary format. It reads only while a signature can still match,
/// because the next byte of a pipe may come hours later.
pub fn refuse_binary<R: BufRead>(mut input: R) -> Result<Chain<Cursor<Vec<u8>>, R>, ImportError> {
    let mut first = Vec::new();
    while let Some(&(signature, format, remedy)) = SIGNATURES.iter().find(|(bytes, ..)| bytes.starts_with(&first)) {
        if first == signature {
            return Err(ImportError::BinaryFormat { format, remedy });
        }
        if (&mut input).take(1).read_to_end(&mut first).map_err(ImportError::Read)? == 0 {
            break;
        }
    }
    Ok(Cursor::new(first).chain(input))
}
