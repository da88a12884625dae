//! Encodes the replacement for a value.

use super::layout::{Logical, Type};
use crate::mask::keys::{NIL_UUID, Replacement, STARS};
use crate::mask::plan::{MAX_REPLACED_BYTES, Masked};
use crate::wire::zigzag;

/// Returns nothing if the replacement does not fit the type.
pub(super) fn masked(encoding: &Type, replacement: &Replacement) -> Option<Masked> {
    let bytes = match (encoding, replacement) {
        (Type::Null | Type::Empty, _) => Some(Vec::new()),
        (Type::Fixed(size, _), _) if *size > MAX_REPLACED_BYTES as u64 => None,
        (Type::Union(branches), Replacement::Null) => {
            index(branches.iter().position(|branch| matches!(branch, Type::Null))?)
        }
        (Type::Union(_), _) | (Type::Record(_), Replacement::Auto) => return Some(Masked::EachPart),
        (_, Replacement::Auto) => automatic(encoding),
        (Type::String(_) | Type::Bytes(_) | Type::Fixed(..) | Type::Enum(..), Replacement::Literal(text))
        | (_, Replacement::Text(text)) => chosen(encoding, text),
        _ => None,
    };
    bytes.map(Masked::Bytes)
}

fn automatic(encoding: &Type) -> Option<Vec<u8>> {
    match encoding {
        Type::String(Logical::Uuid) => chosen(encoding, NIL_UUID),
        Type::String(_) => chosen(encoding, STARS),
        Type::Bytes(Logical::BigDecimal) | Type::Float | Type::Double => chosen(encoding, "0"),
        // Java reads no number from zero bytes, and Connect has decimals without a logical type.
        Type::Bytes(_) => with_length(&[0]),
        Type::Fixed(size, _) => Some(vec![0; usize::try_from(*size).ok()?]),
        Type::Enum(_, default) => index(*default),
        // False, zero, or no items.
        _ => Some(vec![0]),
    }
}

fn chosen(encoding: &Type, text: &str) -> Option<Vec<u8>> {
    match *encoding {
        Type::Boolean => Some(vec![text.parse::<bool>().ok()?.into()]),
        Type::Int(logical) => integer(text.parse::<i32>().ok()?.into(), logical),
        Type::Long(logical) => integer(text.parse().ok()?, logical),
        Type::Float => Some(text.parse::<f32>().ok()?.to_le_bytes().into()),
        Type::Double => Some(text.parse::<f64>().ok()?.to_le_bytes().into()),
        Type::String(Logical::Uuid) => uuid(text).and(with_length(text.as_bytes())),
        Type::String(_) => with_length(text.as_bytes()),
        Type::Bytes(logical) => with_length(&binary(text, logical, 1)?),
        Type::Fixed(size, logical) => {
            let size = usize::try_from(size).ok()?;
            binary(text, logical, size).filter(|bytes| bytes.len() == size)
        }
        Type::Enum(ref symbols, _) => index(symbols.iter().position(|symbol| symbol == text)?),
        _ => None,
    }
}

fn integer(number: i64, logical: Logical) -> Option<Vec<u8>> {
    match logical {
        Logical::Time(units) if !(0..86_400 * i64::from(units)).contains(&number) => None,
        _ => Some(zigzag(number)),
    }
}

/// Returns the content of `bytes` or `fixed`. A decimal gets at least `size` bytes.
fn binary(text: &str, logical: Logical, size: usize) -> Option<Vec<u8>> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let unscaled = |scale: usize| {
        [whole, fraction, &"0".repeat(scale.checked_sub(fraction.len())?)].concat().parse::<i128>().ok()
    };
    match logical {
        Logical::Uuid => uuid(text),
        Logical::Decimal { precision, scale } => {
            let fits = |number: &i128| number.unsigned_abs().checked_ilog10() < Some(precision.into());
            unscaled(scale.into()).filter(fits).map(|number| twos_complement(number, size))
        }
        Logical::BigDecimal => Some(
            [with_length(&twos_complement(unscaled(fraction.len())?, 1))?, index(fraction.len())?].concat(),
        ),
        _ => Some(text.into()),
    }
}

fn twos_complement(number: i128, size: usize) -> Vec<u8> {
    let (sign, unused) = if number < 0 { (0xff, number.leading_ones()) } else { (0, number.leading_zeros()) };
    let mut bytes = number.to_le_bytes().to_vec();
    bytes.resize(size.max((i128::BITS - unused) as usize / 8 + 1), sign);
    bytes.reverse();
    bytes
}

fn uuid(text: &str) -> Option<Vec<u8>> {
    let bytes = data_encoding::HEXLOWER_PERMISSIVE.decode(text.replace('-', "").as_bytes()).ok();
    bytes.filter(|_| text.split('-').map(str::len).eq([8, 4, 4, 4, 12]))
}

fn index(index: usize) -> Option<Vec<u8>> {
    index.try_into().ok().map(zigzag)
}

fn with_length(bytes: &[u8]) -> Option<Vec<u8>> {
    Some([&index(bytes.len())?, bytes].concat())
}
