#include "json.h"

struct reader {
    const uint8_t *at, *end;
};

static const struct json invalid = {JSON_INVALID, {nullptr, 0}};

static size_t remaining(const struct reader *reader) { return (size_t)(reader->end - reader->at); }

// Returns the next byte, or 0 at the end. JSON allows a zero byte nowhere.
static uint8_t peek(const struct reader *reader) { return remaining(reader) ? *reader->at : 0; }

static bool take(struct reader *reader, uint8_t byte) {
    if (peek(reader) != byte) return false;
    reader->at++;
    return true;
}

static void skip_space(struct reader *reader) {
    while (take(reader, ' ') || take(reader, '\n') || take(reader, '\r') || take(reader, '\t')) continue;
}

static bool punctuation(struct reader *reader, uint8_t byte) {
    skip_space(reader);
    return take(reader, byte);
}

static bool word(struct reader *reader, const char *letters) {
    while (*letters && take(reader, (uint8_t)*letters)) letters++;
    return !*letters;
}

static bool digits(struct reader *reader) {
    const uint8_t *start = reader->at;
    while (peek(reader) >= '0' && peek(reader) <= '9') reader->at++;
    return reader->at != start;
}

static bool number(struct reader *reader) {
    take(reader, '-');
    if (!take(reader, '0') && !digits(reader)) return false;
    if (take(reader, '.') && !digits(reader)) return false;
    if (!take(reader, 'e') && !take(reader, 'E')) return true;
    if (!take(reader, '+')) take(reader, '-');
    return digits(reader);
}

// Reads the part of an escape after the backslash. Returns its UTF-16 code unit, or -1.
static int32_t escape(struct reader *reader) {
    static const char letters[] = "\"\\/bfnrt", meanings[] = "\"\\/\b\f\n\r\t";
    for (size_t i = 0; letters[i]; i++) {
        if (take(reader, (uint8_t)letters[i])) return meanings[i];
    }
    if (!take(reader, 'u')) return -1;
    int32_t unit = 0;
    for (int i = 0; i < 4; i++, reader->at++) {
        uint8_t byte = peek(reader), lower = byte | 0x20;
        if (byte >= '0' && byte <= '9') {
            unit = unit * 16 + byte - '0';
        } else if (lower >= 'a' && lower <= 'f') {
            unit = unit * 16 + lower - 'a' + 10;
        } else {
            return -1;
        }
    }
    return unit;
}

static bool string(struct reader *reader) {
    if (!take(reader, '"')) return false;
    while (!take(reader, '"')) {
        uint8_t byte = peek(reader);
        if (take(reader, '\\')) {
            if (escape(reader) < 0) return false;
            continue;
        }
        size_t length = byte < 0x80 ? 1 : utf8_length((struct bytes){reader->at, remaining(reader)});
        if (byte < 0x20 || length == 0) return false;
        reader->at += length;
    }
    return true;
}

static enum json_type type_of(uint8_t first) {
    switch (first) {
        case '{': return JSON_OBJECT;
        case '[': return JSON_ARRAY;
        case '"': return JSON_STRING;
        case 't':
        case 'f': return JSON_BOOLEAN;
        case 'n': return JSON_NULL;
        default: return JSON_NUMBER;
    }
}

static bool scalar(struct reader *reader) {
    switch (peek(reader)) {
        case '"': return string(reader);
        case 't': return word(reader, "true");
        case 'f': return word(reader, "false");
        case 'n': return word(reader, "null");
        default: return number(reader);
    }
}

// Reads one value with everything in it.
static struct json value(struct reader *reader) {
    uint8_t closers[JSON_DEPTH_MAX];
    size_t depth = 0;
    skip_space(reader);
    struct json result = {type_of(peek(reader)), {reader->at, 0}};
    do {
        skip_space(reader);
        if (depth && closers[depth - 1] == '}' && !(string(reader) && punctuation(reader, ':'))) return invalid;
        uint8_t closer = punctuation(reader, '{') ? '}' : take(reader, '[') ? ']' : 0;
        if (closer) {
            if (depth == JSON_DEPTH_MAX) return invalid;
            if (!punctuation(reader, closer)) {
                closers[depth++] = closer;
                continue;
            }
        } else if (!scalar(reader)) {
            return invalid;
        }
        while (depth && !punctuation(reader, ',')) {
            if (!take(reader, closers[--depth])) return invalid;
        }
    } while (depth);
    result.source.length = (size_t)(reader->at - result.source.data);
    return result;
}

struct json json_parse(struct bytes bytes) {
    if (!bytes.data) return invalid;
    struct reader reader = {bytes.data, bytes.data + bytes.length};
    struct json result = value(&reader);
    skip_space(&reader);
    return remaining(&reader) ? invalid : result;
}

// Returns a reader for the part of a valid value between its quotes or brackets.
static struct reader inside(struct json json) {
    return (struct reader){json.source.data + 1, json.source.data + json.source.length - 1};
}

struct json json_field(struct json object, const char *name) {
    if (object.type != JSON_OBJECT) return invalid;
    struct reader reader = inside(object);
    struct json found = invalid;
    do {
        struct json key = value(&reader);
        punctuation(&reader, ':');
        struct json field = value(&reader);
        if (json_string_equal(key, name)) found = field;
    } while (punctuation(&reader, ','));
    return found;
}

// Reads a byte or an escape of a valid string as UTF-8, and returns its length. A lone surrogate is encoded like a
// character, so it equals no valid string.
static size_t decode(struct reader *reader, uint8_t bytes[4]) {
    if (!take(reader, '\\')) {
        bytes[0] = *reader->at++;
        return 1;
    }
    int32_t code = escape(reader);
    struct reader ahead = *reader;
    if ((code & 0xFC00) == 0xD800 && take(&ahead, '\\')) {
        int32_t low = escape(&ahead);
        if ((low & 0xFC00) == 0xDC00) {
            code = 0x10000 + (code - 0xD800) * 0x400 + (low - 0xDC00);
            *reader = ahead;
        }
    }
    static const uint8_t marks[] = {0x00, 0xC0, 0xE0, 0xF0};
    size_t length = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    for (size_t i = length - 1; i > 0; i--, code >>= 6) bytes[i] = (uint8_t)(0x80 | (code & 0x3F));
    bytes[0] = (uint8_t)(marks[length - 1] | code);
    return length;
}

bool json_string_equal(struct json json, const char *expected) {
    if (json.type != JSON_STRING) return false;
    struct reader reader = inside(json);
    while (remaining(&reader)) {
        uint8_t bytes[4];
        size_t length = decode(&reader, bytes);
        for (size_t i = 0; i < length; i++, expected++) {
            if (!*expected || (uint8_t)*expected != bytes[i]) return false;
        }
    }
    return !*expected;
}
