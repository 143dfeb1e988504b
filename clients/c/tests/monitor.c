/*
 * A small transaction monitor: `monitor LOG URL URL`. For each order at the first server, one process receives it, and
 * another joins that branch, sends a shipment, and books the order at the second server. A third process prepares and
 * commits.
 *
 * It prints the ids of its processes. It exits with 0 if there is no order, and with 1 after any failure. The next
 * start recovers from LOG, which has the number of the last transaction and whether that was decided.
 */
#define _POSIX_C_SOURCE 200809L

#include <fcntl.h>
#include <handfast_xa.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "check.h"

#define XA(verb) handfast_xa_switch.xa_##verb##_entry

enum { QUEUES, LEDGER, SERVERS };
static const char *const NAMES[SERVERS] = {"queues", "ledger"};

struct record {
    long number;
    long is_committed;
};

/* What the monitor and a worker send to each other. */
struct job {
    long number;
    char order[32];
};

static XID xid_of(long number, int server) {
    XID xid = {7, sizeof number, 1, {0}};
    memcpy(xid.data, &number, sizeof number);
    xid.data[sizeof number] = (char)server;
    return xid;
}

static void open_servers(char **urls) {
    for (int server = 0; server < SERVERS; server++) {
        char info[256];
        snprintf(info, sizeof info, "url=%s name=%s timeout=5s", urls[server], NAMES[server]);
        EXPECT(XA(open)(info, server, TMNOFLAGS), XA_OK);
    }
}

static void close_servers(void) {
    for (int server = 0; server < SERVERS; server++) {
        EXPECT(XA(close)("", server, TMNOFLAGS), XA_OK);
    }
}

/* A worker does not know whether it is the first in a branch, so it tries to join. */
static hf_client *enter(const struct job *job, int server) {
    XID xid = xid_of(job->number, server);
    int result = XA(start)(&xid, server, TMJOIN);
    EXPECT(result == XAER_NOTA ? XA(start)(&xid, server, TMNOFLAGS) : result, XA_OK);
    return hf_xa_client(NAMES[server]);
}

static void leave(const struct job *job, int server) {
    XID xid = xid_of(job->number, server);
    EXPECT(XA(end)(&xid, server, TMSUCCESS), XA_OK);
}

/* The receiver stays in its branch while the shipper works. Its second job ends the association. */
static void receive_order(struct job *job) {
    static long open_number;
    if (job->number == open_number) {
        leave(job, QUEUES);
        return;
    }
    hf_message *order;
    open_number = job->number;
    CHECK(hf_receive(enter(job, QUEUES), "orders", 50, &order) >= 0);
    snprintf(job->order, sizeof job->order, "%s", order ? (const char *)hf_message_body(order, NULL) : "");
    hf_message_free(order);
}

static void ship_order(struct job *job) {
    /* A restarted server has forgotten the receiver's branch, and a new one with the same xid would lack the receive. */
    XID xid = xid_of(job->number, QUEUES);
    EXPECT(XA(start)(&xid, QUEUES, TMJOIN), XA_OK);
    EXPECT(hf_send(hf_xa_client(NAMES[QUEUES]), "shipments", job->order, strlen(job->order), NULL), HF_OK);
    EXPECT(hf_send(enter(job, LEDGER), "bookings", job->order, strlen(job->order), NULL), HF_OK);
    leave(job, QUEUES);
    leave(job, LEDGER);
}

static int start_worker(char **urls, void (*work)(struct job *), int inherited) {
    int ends[2];
    EXPECT(socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends), 0);
    pid_t worker = fork();
    CHECK(worker >= 0);
    close(ends[worker == 0 ? 0 : 1]);
    if (worker > 0) {
        dprintf(STDOUT_FILENO, "%d ", (int)worker);
        return ends[0];
    }
    if (inherited >= 0) {
        close(inherited);
    }
    open_servers(urls);
    for (struct job job; read(ends[1], &job, sizeof job) > 0;) {
        work(&job);
        EXPECT(send(ends[1], &job, sizeof job, MSG_NOSIGNAL), sizeof job);
    }
    close_servers();
    exit(0);
}

static void call(int worker, struct job *job) {
    EXPECT(send(worker, job, sizeof *job, MSG_NOSIGNAL), sizeof *job);
    EXPECT(read(worker, job, sizeof *job), sizeof *job);
}

static void store(int log, struct record record) {
    EXPECT(pwrite(log, &record, sizeof record, 0), sizeof record);
    EXPECT(fdatasync(log), 0);
}

static void recover(struct record last) {
    for (int server = 0; server < SERVERS; server++) {
        XID xid = xid_of(last.number, server), found[2];
        int count = XA(recover)(found, 2, server, TMSTARTRSCAN);
        EXPECT(XA(recover)(NULL, 0, server, TMENDRSCAN), 0);
        CHECK(count == 0 || (count == 1 && memcmp(found, &xid, sizeof xid) == 0));
        /* The branch may have ended already, or may still hold its order without being prepared. */
        int result = last.is_committed ? XA(commit)(&xid, server, TMNOFLAGS) : XA(rollback)(&xid, server, TMNOFLAGS);
        CHECK(result == XA_OK || result == XAER_NOTA);
    }
}

int main(int count, char **arguments) {
    EXPECT(count, 2 + SERVERS);
    int receiver = start_worker(arguments + 2, receive_order, -1);
    int shipper = start_worker(arguments + 2, ship_order, receiver);
    dprintf(STDOUT_FILENO, "%d\n", (int)getpid());
    int log = open(arguments[1], O_RDWR | O_CREAT, 0600);
    struct record last = {0, 0};
    CHECK(read(log, &last, sizeof last) >= 0);
    open_servers(arguments + 2);
    recover(last);
    for (long number = last.number + 1;; number++) {
        struct job job = {number, {0}};
        XID xids[SERVERS] = {xid_of(number, QUEUES), xid_of(number, LEDGER)};
        store(log, (struct record){number, 0});
        call(receiver, &job);
        if (job.order[0]) {
            call(shipper, &job);
        }
        call(receiver, &job);
        if (!job.order[0]) {
            EXPECT(XA(prepare)(&xids[QUEUES], QUEUES, TMNOFLAGS), XA_RDONLY);
            break;
        }
        for (int server = 0; server < SERVERS; server++) {
            EXPECT(XA(prepare)(&xids[server], server, TMNOFLAGS), XA_OK);
        }
        store(log, (struct record){number, 1});
        for (int server = 0; server < SERVERS; server++) {
            EXPECT(XA(commit)(&xids[server], server, TMNOFLAGS), XA_OK);
        }
    }
    close_servers();
    close(receiver);
    close(shipper);
    for (int status; wait(&status) > 0;) {
        EXPECT(status, 0);
    }
    return 0;
}
