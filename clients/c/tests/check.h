/* Assertions that name the library's last error. */
#include <stdio.h>
#include <stdlib.h>

#define EXPECT(call, wanted) expect((long)(call), (long)(wanted), #call, __LINE__)
#define CHECK(condition) EXPECT(!!(condition), 1)

static inline void expect(long found, long wanted, const char *call, int line) {
    if (found != wanted) {
        fprintf(stderr, "line %d: %s is %ld, not %ld; last error: %s\n", line, call, found, wanted, hf_error());
        _Exit(1);
    }
}
