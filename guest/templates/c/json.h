// A strict reader of JSON (RFC 8259) that neither allocates nor recurses.
#ifndef JSON_H
#define JSON_H

#include "glue.h"

// Values with more levels of arrays and objects are invalid.
#define JSON_DEPTH_MAX 10000

enum json_type { JSON_INVALID, JSON_NULL, JSON_BOOLEAN, JSON_NUMBER, JSON_STRING, JSON_ARRAY, JSON_OBJECT };

// A value and its source, which for a string includes the quotes and escapes.
struct json {
    enum json_type type;
    struct bytes source;
};

// Returns the value, or JSON_INVALID unless the bytes are exactly one value in UTF-8.
struct json json_parse(struct bytes bytes);

// Returns the last field with this name, or JSON_INVALID if there is none or the value is not an object.
struct json json_field(struct json object, const char *name);

// Returns whether the value is a string that equals this one after its escapes are decoded.
bool json_string_equal(struct json value, const char *string);

#endif
