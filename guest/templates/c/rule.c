#include "glue.h"
#include "json.h"

// Accepts tombstones, and values that are JSON with a string field `id`.
verdict judge(struct record record, int64_t timestamp) {
    (void)timestamp;
    if (record.value.data && json_field(json_parse(record.value), "id").type != JSON_STRING) {
        return verdict_refuse("the value must be JSON with a string field id");
    }
    return verdict_accept();
}
