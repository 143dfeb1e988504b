/* The application that .ci/windows.sh runs under Wine. Its output must equal windows.out. */
#include <handfast.h>
#include <handfast_xa.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define WAIT_MS 30000
#define OK(call) check(call, #call)

static hf_client *hf;

static void check(int result, const char *call) {
    if (result != HF_OK) {
        fprintf(stderr, "%s returned %d: %s\n", call, result, hf_error());
        exit(1);
    }
}

static const char *text(const hf_message *message) {
    return hf_message_body(message, NULL);
}

/* The message is valid until the next call. */
static hf_message *next(const char *queue) {
    static hf_message *message;
    hf_message_free(message);
    OK(hf_receive(hf, queue, WAIT_MS, &message));
    return message;
}

static void properties(void) {
    hf_properties *sent = hf_properties_new();
    OK(hf_properties_set_label(sent, "new"));
    OK(hf_properties_set_correlation_id(sent, "c", 1));
    OK(hf_properties_set_response_queue(sent, "shipments"));
    OK(hf_properties_set_priority(sent, 5));
    OK(hf_properties_set_time_to_be_received(sent, 600000));
    OK(hf_properties_set_drop_expired(sent, 1));
    OK(hf_properties_add_header(sent, "shop", "north", 5));
    OK(hf_send_once(hf, "orders", "17", 2, sent, "order-17"));
    OK(hf_send_once(hf, "orders", "17", 2, sent, "order-17"));

    hf_message *order = next(".\\private$\\orders"), *none;
    const hf_properties *got = hf_message_properties(order);
    size_t size;
    const char *value = hf_properties_header_value(got, 0, &size);
    printf("received: %s, same id: %d\n", text(order), strcmp(hf_message_id(order), hf_sent_id(hf, 0)) == 0);
    printf("properties: %s %s %s %d %" PRIu64 " %d\n", hf_properties_label(got),
           (const char *)hf_properties_correlation_id(got, NULL), hf_properties_response_queue(got),
           hf_properties_priority(got), hf_properties_time_to_be_received(got), hf_properties_drop_expired(got));
    printf("header: %s %s %zu\n", hf_properties_header_name(got, 0), value, size);
    printf("no second message: %d\n", hf_receive(hf, "orders", 0, &none));

    OK(hf_properties_set_express(sent, 1));
    OK(hf_send(hf, "prices", "71", 2, sent));
    printf("express: %d, copy: %s\n", hf_properties_express(sent), text(next("shipments")));
    hf_properties_free(sent);
}

static void batches(void) {
    hf_properties *ann = hf_properties_new();
    OK(hf_properties_set_key(ann, "ann"));
    const hf_outgoing orders[] = {{"bad", 3, NULL}, {"lamp", 4, ann}, {"desk", 4, ann}, {"chair", 5, ann}};
    OK(hf_send_batch(hf, "orders", orders, 4));
    hf_properties_free(ann);

    hf_message *batch[2];
    size_t count;
    OK(hf_begin(hf, 120000));
    OK(hf_receive_many(hf, "orders", "ann", WAIT_MS, batch, 2, &count));
    for (size_t i = 0; i < count; i++) {
        OK(hf_send(hf, "shipments", text(batch[i]), strlen(text(batch[i])), hf_message_properties(batch[i])));
        hf_message_free(batch[i]);
    }
    OK(hf_commit(hf));
    printf("outcome: %d\n", hf_outcome(hf, hf_transaction_id(hf)));
    for (size_t i = 0; i < count; i++) {
        hf_message *shipment = next("shipments");
        printf("shipped: %s %s\n", text(shipment), hf_properties_key(hf_message_properties(shipment)));
    }
    OK(hf_receive_key(hf, "orders", "ann", WAIT_MS, &batch[0]));
    printf("by key: %s\n", text(batch[0]));
    hf_message_free(batch[0]);
}

static void failures(void) {
    int (*const endings[])(hf_client *, const char *) = {hf_rollback, hf_abandon, hf_reject};
    for (int i = 0; i < 3; i++) {
        OK(hf_begin(hf, 0));
        hf_message *order = next("orders");
        printf("%s: %" PRIu32 " attempts, %" PRIu32 " abandoned\n", text(order), hf_message_attempts(order),
               hf_message_abandoned(order));
        OK(endings[i](hf, "no amount"));
    }
    printf("outcome: %d\n", hf_outcome(hf, hf_transaction_id(hf)));
    hf_message *letter = next("dead-letter");
    printf("dead letter: %s %s %s\n", hf_message_dead_letter_queue(letter), hf_message_dead_letter_reason(letter),
           hf_message_dead_letter_error(letter));
    int result = hf_send(hf, "missing", "", 0, NULL);
    printf("missing queue: %d %d %d\n", result, hf_error_code(), hf_error_is_retryable());
    printf("no transaction: %d\n", hf_commit(hf));
}

static void signatures(void) {
    hf_private_key *keys[2];
    hf_public_key *recipient;
    hf_trusted_keys *signers;
    hf_properties *sent = hf_properties_new();
    OK(hf_private_key_read("shop.key", &keys[0]));
    OK(hf_private_key_read("payroll.key", &keys[1]));
    OK(hf_trusted_keys_read("shop.pub", &signers));
    OK(hf_recipient(hf, "salaries", &recipient));
    OK(hf_properties_set_sign(sent, keys[0]));
    OK(hf_properties_set_encrypt_to(sent, recipient));
    OK(hf_send(hf, "salaries", "100", 3, sent));

    hf_message *salary = next("salaries");
    printf("unregistered: %d\n", hf_message_verify_registered(salary, hf, NULL));
    printf("other key: %d\n", hf_message_decrypt(salary, keys, 1));
    OK(hf_message_verify(salary, signers, "salaries"));
    printf("has details: %d\n", hf_message_signer_key(salary) && hf_message_nonce(salary) &&
                                    hf_message_signed_at(salary) && hf_message_encrypted_for(salary));
    OK(hf_message_decrypt(salary, keys, 2));
    printf("signed: %s %s\n", hf_message_signer(salary), (const char *)hf_message_plaintext(salary, NULL));
    hf_properties_free(sent);
    hf_trusted_keys_free(signers);
    hf_public_key_free(recipient);
    hf_private_key_free(keys[0]);
    hf_private_key_free(keys[1]);
}

static void branches(void) {
    const struct xa_switch_t *xa = &handfast_xa_switch;
    XID xid = {7, 6, 1, "global1"}, found[2];
    OK(xa->xa_open_entry("name=shop timeout=2m", 1, TMNOFLAGS));
    OK(xa->xa_start_entry(&xid, 1, TMNOFLAGS));
    OK(hf_send(hf_xa_client("shop"), "shipments", "parcel", 6, NULL));
    OK(xa->xa_end_entry(&xid, 1, TMSUCCESS));
    OK(xa->xa_prepare_entry(&xid, 1, TMNOFLAGS));
    printf("prepared at %s: %d\n", xa->name, xa->xa_recover_entry(found, 2, 1, TMSTARTRSCAN | TMENDRSCAN));
    OK(xa->xa_commit_entry(&found[0], 1, TMNOFLAGS));
    printf("branch: %s\n", text(next("shipments")));
    OK(xa->xa_close_entry("", 1, TMNOFLAGS));
}

int main(void) {
    OK(hf_connect(NULL, &hf));
    properties();
    batches();
    failures();
    signatures();
    branches();
    hf_close(hf);
    return 0;
}
