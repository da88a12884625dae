//! Recognizes franz-go, which keeps a lost coordinator until a connection is refused. A gateway's port never refuses one.

use crate::messages::split_header;

/// The end of a request's header, and the name of the software with which ApiVersions begins from version 3.
const NAMED: &[u8] = b"\0\x04kgo";
/// Earlier releases ignore the error of ApiVersions, and take the connection for a working one.
const READS_ERRORS_FROM: [u32; 3] = [1, 21, 6];

/// The numbers of a release. There are none if the program does not know them.
pub(crate) struct Release(Vec<u32>);

impl Release {
    /// Returns the release that has sent an ApiVersions request, unless the client is another one.
    pub(crate) fn of(request: &[u8]) -> Option<Self> {
        let (length, rest) = split_header(request)?.1.strip_prefix(NAMED)?.split_first()?;
        let text = str::from_utf8(rest.get(..usize::from(length.checked_sub(1)?))?).ok()?;
        let numbers = text.trim_start_matches('v').split('.').map_while(|number| number.parse().ok());
        Some(Self(numbers.collect()))
    }

    pub(crate) fn reads_errors(&self) -> bool {
        *self.0 >= READS_ERRORS_FROM[..]
    }
}

#[cfg(test)]
mod tests {
    use verbatim_protocol::frame::LENGTH_BYTES;
    use verbatim_protocol::messages::ApiVersionsRequest;
    use verbatim_protocol::request;

    use super::*;

    fn reads_errors(version: i16, name: &'static str, release: &'static str) -> Option<bool> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(name.into())
            .with_client_software_version(release.into());
        let frame = request::encode(version, 1, Some("shop"), &request.into()).ok()?;
        Release::of(frame.get(LENGTH_BYTES..)?).map(|release| release.reads_errors())
    }

    #[test]
    fn only_late_releases_read_errors() {
        for release in ["v1.21.6", "v1.22.3", "v1.100.0", "v2.0.0", "v1.22.4-0.20261201-0a1b"] {
            assert_eq!(reads_errors(4, "kgo", release), Some(true), "{release}");
        }
        for release in ["v1.21.5", "v1.21.6-0.20260801-0a1b", "v1.9.9", "unknown", ""] {
            assert_eq!(reads_errors(3, "kgo", release), Some(false), "{release}");
        }
        assert_eq!([reads_errors(3, "librdkafka", "2.16.0"), reads_errors(2, "", "")], [None, None]);
    }
}
