package handfast;

/** The requests of {@code handfast.proto}: their fields in {@code Request}, and the responses that suit them. */
enum Ask {
    HELLO(Wire.Request.HELLO, Wire.Reply.WELCOME),
    KEEP_ALIVE(Wire.Request.KEEP_ALIVE),
    RENEW_TOKEN(Wire.Request.RENEW_TOKEN),
    DELETE_QUEUE(Wire.Request.DELETE_QUEUE, Wire.Reply.DONE),
    PURGE_QUEUE(Wire.Request.PURGE_QUEUE, Wire.Reply.PURGED),
    LIST_QUEUES(Wire.Request.LIST_QUEUES, Wire.Reply.QUEUES),
    SHOW_QUEUE(Wire.Request.SHOW_QUEUE, Wire.Reply.QUEUES),
    SEND(Wire.Request.SEND, Wire.Reply.SENT),
    STAGE_BODY(Wire.Request.STAGE_BODY, Wire.Reply.STAGED),
    SHOW_PRODUCER(Wire.Request.SHOW_PRODUCER, Wire.Reply.PRODUCER),
    RECEIVE(Wire.Request.RECEIVE, Wire.Reply.RECEIVED, Wire.Reply.NO_MESSAGE),
    PEEK(Wire.Request.PEEK, Wire.Reply.PEEKED),
    READ_BODY(Wire.Request.READ_BODY, Wire.Reply.BODY_PART),
    OPEN_EXCLUSIVE(Wire.Request.OPEN_EXCLUSIVE, Wire.Reply.DONE),
    CLOSE_EXCLUSIVE(Wire.Request.CLOSE_EXCLUSIVE, Wire.Reply.DONE),
    BRANCH_START(Wire.Request.BRANCH_START, Wire.Reply.DONE),
    BRANCH_PREPARE(Wire.Request.BRANCH_PREPARE, Wire.Reply.VOTED),
    BRANCH_COMMIT(Wire.Request.BRANCH_COMMIT, Wire.Reply.DONE),
    BRANCH_ROLLBACK(Wire.Request.BRANCH_ROLLBACK, Wire.Reply.DONE),
    BRANCH_RECOVER(Wire.Request.BRANCH_RECOVER, Wire.Reply.BRANCHES),
    BRANCH_FORGET(Wire.Request.BRANCH_FORGET, Wire.Reply.DONE),
    BRANCH_END(Wire.Request.BRANCH_END, Wire.Reply.DONE),
    BRANCH_JOIN(Wire.Request.BRANCH_JOIN, Wire.Reply.DONE),
    STOP_WAITING(Wire.Request.STOP_WAITING, Wire.Reply.DONE),
    BEGIN(Wire.Request.BEGIN, Wire.Reply.BEGUN),
    ENLIST(Wire.Request.ENLIST, Wire.Reply.ENLISTED),
    COMMIT(Wire.Request.COMMIT, Wire.Reply.GO, Wire.Reply.OUTCOME),
    REPORT_OUTCOME(Wire.Request.REPORT_OUTCOME, Wire.Reply.OUTCOME),
    CHECK_MARKER(Wire.Request.CHECK_MARKER, Wire.Reply.MARKER_OPEN),
    ROLLBACK(Wire.Request.ROLLBACK, Wire.Reply.OUTCOME, Wire.Reply.DONE),
    CLASSIFY(Wire.Request.CLASSIFY, Wire.Reply.OUTCOME),
    ASK_OUTCOME(Wire.Request.ASK_OUTCOME, Wire.Reply.OUTCOME),
    EXPORT_TRANSACTION(Wire.Request.EXPORT_TRANSACTION, Wire.Reply.EXPORTED),
    JOIN_TRANSACTION(Wire.Request.JOIN_TRANSACTION, Wire.Reply.JOINED_TRANSACTION),
    FINISH_DEPENDENT(Wire.Request.FINISH_DEPENDENT, Wire.Reply.DONE),
    AWAIT_REACHED(Wire.Request.AWAIT_REACHED, Wire.Reply.REACHED),
    SET_QUEUE(Wire.Request.SET_QUEUE, Wire.Reply.DONE),
    ASK_ROOM(Wire.Request.ASK_ROOM, Wire.Reply.DONE),
    MOVE_MESSAGE(Wire.Request.MOVE_MESSAGE, Wire.Reply.DONE),
    PEEK_BACK(Wire.Request.PEEK_BACK, Wire.Reply.PEEKED),
    RECEIVE_AT(Wire.Request.RECEIVE_AT, Wire.Reply.RECEIVED),
    CANCEL_MESSAGE(Wire.Request.CANCEL_MESSAGE, Wire.Reply.DONE),
    RECEIVE_MANY(Wire.Request.RECEIVE_MANY, Wire.Reply.RECEIVED_MANY, Wire.Reply.NO_MESSAGE),
    RECEIVE_AHEAD(Wire.Request.RECEIVE_MANY, Wire.Reply.RECEIVED_AHEAD),
    PEEK_NEXT(Wire.Request.PEEK_NEXT, Wire.Reply.PEEKED),
    CREATE_TEMPORARY_QUEUE(Wire.Request.CREATE_TEMPORARY_QUEUE, Wire.Reply.TEMPORARY_QUEUE),
    SEND_REPLY(Wire.Request.SEND_REPLY, Wire.Reply.SENT),
    SUBSCRIBE(Wire.Request.SUBSCRIBE, Wire.Reply.DONE),
    RESUBSCRIBE(Wire.Request.RESUBSCRIBE, Wire.Reply.DONE),
    UNSUBSCRIBE(Wire.Request.UNSUBSCRIBE, Wire.Reply.DONE),
    LIST_SUBSCRIPTIONS(Wire.Request.LIST_SUBSCRIPTIONS, Wire.Reply.SUBSCRIPTIONS),
    FIND_QUEUES(Wire.Request.FIND_QUEUES, Wire.Reply.PUBLIC_QUEUES),
    SHOW_RECIPIENT(Wire.Request.SHOW_RECIPIENT, Wire.Reply.RECIPIENT),
    LIST_SIGNING_KEYS(Wire.Request.LIST_SIGNING_KEYS, Wire.Reply.SIGNING_KEYS);

    private final Field.Message field;
    private final Field.Message[] answers;

    Ask(Field.Message field, Field.Message... answers) {
        this.field = field;
        this.answers = answers;
    }

    /** Returns the {@code ClientFrames} with this one request. */
    Encoder frames(long id, Encoder request) {
        Encoder frame = new Encoder().number(Wire.ClientFrame.ID, id)
            .message(Wire.ClientFrame.REQUEST, new Encoder().message(field, request));
        return new Encoder().message(Wire.ClientFrames.FRAMES, frame);
    }

    boolean isAnsweredBy(Fields answer) {
        for (Field.Message kind : answers) {
            if (answer.is(kind)) {
                return true;
            }
        }
        return false;
    }
}
