ExactMirroring.produce(policy, position, request, entries, batches, log)?;
for (index, batch) in numbered(batches) {
    let count = batch.header.record_count;
    if count > 1 {
        let refusal = refuse(Reason::Other(87), "a batch must hold one record", "recordCount", count);
        return Err(refusal.of_batch(index).expecting(1));
    }
}
Ok(())
