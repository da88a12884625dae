//! Translates the advice of `schema-registry` for a direct mirror, which has `--target-config` instead of deployments.

const KEYS: &str = "--target-config 'schema-registry.mask.";

/// Replaces the options of `module deploy` in a text.
pub fn for_mirror(text: &str) -> String {
    let text =
        text.replace("deploy with `", "start the mirror with `").replace("`--config '", "`--target-config '");
    let pieces = text.split('`').map(|piece| {
        let argument = |option: &str| piece.strip_prefix(option)?.strip_suffix('\'');
        let masked = argument("--mask '").map(|mask| mask.split_once('=').unwrap_or((mask, "auto")));
        match masked.or_else(|| Some((argument("--unmask '")?, "off"))) {
            Some((paths, value)) => {
                Vec::from_iter(paths.split(',').map(|path| format!("{KEYS}{path}={value}'"))).join(" ")
            }
            None => piece.to_owned(),
        }
    });
    Vec::from_iter(pieces).join("`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_option_becomes_a_config() {
        let text = for_mirror("deploy with `--mask '$..b=$.a'` if so, or with `--unmask '$.b,$.c.b'`");
        let expected = format!(
            "start the mirror with `{KEYS}$..b=$.a'` if so, or with `{KEYS}$.b=off' {KEYS}$.c.b=off'`"
        );
        assert_eq!(text, expected);
        assert_eq!(for_mirror(&text), expected);
    }
}
