use std::io;

use verbatim_batch::Codec;

/// The reason why records cannot be decompressed. Repeated attempts return the same error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InflateError {
    /// The payload does not follow the codec's format or is incomplete.
    #[error("payload is not valid {codec}: {reason}")]
    Corrupt {
        /// The codec named by the batch.
        codec: Codec,
        /// The defect.
        reason: String,
    },
    /// The records exceed the limit, or decompressing them would take more memory than the limit allows.
    #[error("{codec} payload decompresses to more than the limit, limit=`{limit_bytes}`")]
    TooLarge {
        /// The codec named by the batch.
        codec: Codec,
        /// The limit in bytes.
        limit_bytes: usize,
    },
    /// The attributes name an unknown codec (R5).
    #[error("unknown codec, codec=`{number}`")]
    UnknownCodec {
        /// The codec's number.
        number: u8,
    },
}

/// An error within a codec, without the codec's name.
#[derive(Debug)]
pub(crate) enum Fault {
    Corrupt(String),
    TooLarge,
}

impl Fault {
    pub(crate) fn corrupt(reason: impl ToString) -> Self {
        Self::Corrupt(reason.to_string())
    }

    pub(crate) fn ended() -> Self {
        Self::corrupt("it ends too early")
    }

    pub(crate) fn from_io(error: &io::Error) -> Self {
        if error.kind() == io::ErrorKind::UnexpectedEof { Self::ended() } else { Self::corrupt(error) }
    }

    pub(crate) fn named(self, codec: Codec, limit_bytes: usize) -> InflateError {
        match self {
            Self::Corrupt(reason) => InflateError::Corrupt { codec, reason },
            Self::TooLarge => InflateError::TooLarge { codec, limit_bytes },
        }
    }
}
