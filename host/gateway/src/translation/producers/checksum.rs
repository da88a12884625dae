//! Changes the header of a batch without reading its records for the checksum.
//!
//! A CRC is the remainder of a polynomial. So a change in the header changes it by that of the header alone, times x^8 for each later byte.
//! `crc32c_combine` does the same, but builds its matrices in each call.

use verbatim_batch::{Header, compute_crc};

/// In these polynomials, the highest bit stands for x^0.
const CASTAGNOLI: u32 = 0x82f6_3b78;
const X_8: u32 = 1 << 23;

/// Returns the batch with this header, which must still have the former checksum. A wrong checksum stays wrong.
pub(super) fn with_header(batch: &[u8], mut header: Header) -> Option<Vec<u8>> {
    let new = header.to_bytes();
    let (old, records) = batch.split_at_checked(new.len())?;
    header.crc ^= shifted(compute_crc(old)? ^ compute_crc(&new)?, records.len());
    Some([&header.to_bytes(), records].concat())
}

fn shifted(mut crc: u32, mut bytes: usize) -> u32 {
    let mut power = X_8;
    while bytes > 0 {
        if bytes & 1 == 1 {
            crc = product(crc, power);
        }
        power = product(power, power);
        bytes >>= 1;
    }
    crc
}

fn product(one: u32, other: u32) -> u32 {
    (0..u32::BITS).fold(0, |sum, bit| (sum >> 1) ^ (CASTAGNOLI * (sum & 1)) ^ (other * ((one >> bit) & 1)))
}

#[cfg(test)]
mod tests {
    use anyhow::{Context as _, ensure};

    use super::*;

    #[test]
    fn a_checksum_stays_as_right_or_wrong_as_it_was() -> anyhow::Result<()> {
        let error = |batch: &[u8]| Some(Header::read(batch)?.crc ^ compute_crc(batch)?);
        for length in (61..400).chain([16_384, 1_048_588]) {
            let old = Vec::from_iter((0..251).cycle().skip(length).take(length));
            let mut header = Header::read(&old).context("no header")?;
            header.producer_id = length.try_into()?;
            let new = with_header(&old, header).context("no batch")?;
            ensure!(new != old && new.len() == length && error(&new) == error(&old), "{length} bytes");
        }
        Ok(())
    }
}
