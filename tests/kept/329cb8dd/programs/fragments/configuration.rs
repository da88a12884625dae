impl Configuration for MyRules {
    fn check(&self, keys: &[(String, String)]) -> Result<(), String> {
        match keys.iter().find(|(name, _)| name != "one-record.count.max") {
            Some((name, value)) => Err(format!("the only key is one-record.count.max, {name}=`{value}`")),
            None => Ok(()),
        }
    }
}
