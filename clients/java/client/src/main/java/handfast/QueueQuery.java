package handfast;

import java.util.Objects;

/** Selects public queues. All conditions must hold. Instances are immutable. */
public final class QueueQuery {
    /** Selects all public queues. */
    public static final QueueQuery ALL = new QueueQuery("", null, null, null);

    private final String text;
    private final String type;
    private final String site;
    private final String machine;

    private QueueQuery(String text, String type, String site, String machine) {
        this.text = text;
        this.type = type;
        this.site = site;
        this.machine = machine;
    }

    /** Selects the queues whose name or label contains this text, in any case. */
    public static QueueQuery containing(String text) {
        return new QueueQuery(Objects.requireNonNull(text, "text"), null, null, null);
    }

    public QueueQuery withType(String value) {
        return new QueueQuery(text, Objects.requireNonNull(value, "type"), site, machine);
    }

    public QueueQuery withSite(String value) {
        return new QueueQuery(text, type, Objects.requireNonNull(value, "site"), machine);
    }

    public QueueQuery withMachine(String value) {
        return new QueueQuery(text, type, site, Objects.requireNonNull(value, "machine"));
    }

    /** Returns the {@code FindQueues} for the page behind {@code after}, or for the first page if that is null. */
    Encoder encode(String after) {
        Encoder request = new Encoder().text(Wire.FindQueues.TEXT, text).text(Wire.FindQueues.AFTER, after);
        request = type == null ? request : request.explicitText(Wire.FindQueues.TYPE, type);
        request = site == null ? request : request.explicitText(Wire.FindQueues.SITE, site);
        return machine == null ? request : request.explicitText(Wire.FindQueues.MACHINE, machine);
    }
}
