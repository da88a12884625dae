// The types and functions for rule.c.
#ifndef GLUE_H
#define GLUE_H

#include <stddef.h>
#include <stdint.h>

#include "generated/rule.h"

#define LIKE_PRINTF __attribute__((format(printf, 1, 2)))

// Bytes without a final zero. `data` is nullptr if they are absent, which differs from empty.
struct bytes {
    const uint8_t *data;
    size_t length;
};

struct header {
    struct bytes key;
    struct bytes value;
};

// A record without a value is a tombstone.
struct record {
    struct bytes key;
    struct bytes value;
    const struct header *headers;
    size_t header_count;
};

// A key of the topic, without the rule's name and the dot.
struct setting {
    const char *key;
    const char *value;
};

typedef exports_verbatim_produce_record_path_verdict_t verdict;

// rule.c defines this function. The record is valid until it returns. The timestamp is in milliseconds since 1970.
verdict judge(struct record record, int64_t timestamp);

// rule.c may define this function; otherwise all keys are refused. It replaces the whole configuration, and returns
// nullptr or the reason for refusing it. The settings are sorted, and valid until it is called again.
const char *configure(const struct setting *settings, size_t count);

// Verdicts own a copy of their arguments, so `judge` must return each one that it creates. Changing and dropping
// require a topic with `produce.at.offset.rewrite=allow`.
verdict verdict_accept(void);
verdict verdict_refuse(const char *format, ...) LIKE_PRINTF;
verdict verdict_change(struct record record);
verdict verdict_drop(void);

// Writes a line to the host's log, as `printf` does.
void log_line(const char *format, ...) LIKE_PRINTF;

// Logs a message with the file and line, and traps. A failed `assert` does the same.
#define panic(...) panic_at(__FILE__, __LINE__, text(__VA_ARGS__))
[[noreturn]] void panic_at(const char *file, int line, const char *message);

// Return memory that is freed when `judge` or `configure` has returned, never nullptr.
void *scratch(size_t size);
const char *text(const char *format, ...) LIKE_PRINTF;

// Returns the bytes of a string, without copying them.
struct bytes bytes_of(const char *string);

// Returns whether the bytes are present and equal to the string.
bool bytes_equal(struct bytes bytes, const char *string);

// Returns the length of the UTF-8 character at the start of the bytes, or 0 if there is no valid one.
size_t utf8_length(struct bytes bytes);

#endif
