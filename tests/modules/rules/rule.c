// Replaces rule.c of the C template to test the keys, all verdicts and a trap.
#include <inttypes.h>
#include <string.h>

#include "glue.h"

static struct bytes suffix;

const char *configure(const struct setting *settings, size_t count) {
    for (size_t i = 0; i < count; i++) {
        if (strcmp(settings[i].key, "suffix") != 0) return text("unknown key `%s`", settings[i].key);
        suffix = bytes_of(settings[i].value);
    }
    return count ? nullptr : "the key `suffix` is required";
}

verdict judge(struct record record, int64_t timestamp) {
    if (!record.value.data) return verdict_accept();
    if (bytes_equal(record.value, "drop")) return verdict_drop();
    if (bytes_equal(record.value, "boom")) panic("boom");

    size_t length = record.value.length + suffix.length;
    uint8_t *value = scratch(length);
    memcpy(value, record.value.data, record.value.length);
    memcpy(value + record.value.length, suffix.data, suffix.length);

    size_t count = record.header_count;
    struct header *headers = scratch((count + 1) * sizeof *headers);
    memcpy(headers, record.headers, count * sizeof *headers);
    headers[count] = (struct header){bytes_of("seen"), bytes_of(text("%" PRId64, timestamp))};

    return verdict_change((struct record){record.key, {value, length}, headers, count + 1});
}
