/* The controller of one machine: controller MACHINE MILLISECONDS_PER_JOB */
#include <handfast.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { RESULT_PRIORITY = 6, REPORT_PRIORITY = 1 };

/* The line's server stores the message, and forwards it when the office is reachable. */
static int tell_office(hf_client *client, const char *kind, int priority, const hf_message *job) {
    size_t size;
    const char *text = hf_message_body(job, &size);
    char *body = malloc(size + 64);
    if (body == NULL) abort();
    snprintf(body, size + 64, "{\"kind\": \"%s\", \"job\": %s}", kind, text);
    hf_properties *properties = hf_properties_new();
    int result = hf_properties_set_priority(properties, priority);
    if (result == HF_OK) result = hf_send(client, "results@office", body, strlen(body), properties);
    hf_properties_free(properties);
    free(body);
    return result;
}

/* An express send does not wait for the disk, so a crash of the server may lose the last readings. */
static int send_temperature(hf_client *client, const char *machine) {
    char body[128];
    snprintf(body, sizeof body, "{\"machine\": \"%s\", \"celsius\": %d}", machine, 60 + rand() % 20);
    hf_properties *properties = hf_properties_new();
    int result = hf_properties_set_express(properties, 1);
    if (result == HF_OK) result = hf_send(client, "readings", body, strlen(body), properties);
    hf_properties_free(properties);
    return result;
}

/* Does the machine's next job in one transaction. If the controller dies, the job returns to the front of its key. */
static int do_job(hf_client *client, const char *machine, int milliseconds) {
    hf_message *job = NULL;
    int result = hf_begin(client, milliseconds + 60000);
    if (result == HF_OK) result = hf_receive_key(client, "jobs", machine, 10000, &job);
    if (result == HF_OK) poll(NULL, 0, milliseconds); /* The machine works. */
    if (result == HF_OK) result = tell_office(client, "report", REPORT_PRIORITY, job);
    if (result == HF_OK) result = tell_office(client, "result", RESULT_PRIORITY, job);
    if (result == HF_OK) {
        result = hf_commit(client);
    } else {
        hf_abandon(client, hf_error());
    }
    hf_message_free(job);
    return result;
}

int main(int argc, char **argv) {
    if (argc != 3) {
        fprintf(stderr, "usage: controller MACHINE MILLISECONDS_PER_JOB\n");
        return 2;
    }
    hf_client *client;
    if (hf_connect(NULL, &client) != HF_OK) {
        fprintf(stderr, "%s\n", hf_error());
        return 1;
    }
    for (;;) {
        int result = do_job(client, argv[1], atoi(argv[2]));
        if (result == HF_OK && send_temperature(client, argv[1]) != HF_OK) fprintf(stderr, "%s\n", hf_error());
        if (result >= 0) continue;
        fprintf(stderr, "%s\n", hf_error());
        /* After an unknown outcome, the job is either done or comes again. */
        if (result != HF_UNKNOWN && !hf_error_is_retryable()) break;
        sleep(1);
    }
    hf_close(client);
    return 1;
}
