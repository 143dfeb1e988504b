package handfast;

import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The address of one server. */
record Address(boolean tls, String host, int port) {
    /** A client connects to all addresses of a list at once. */
    static final int LIST_MAX = 16;

    private static final Pattern ITEM =
        Pattern.compile("(?:([A-Za-z0-9._-]+)|\\[([0-9A-Fa-f:.]+)\\])(?::([0-9]{1,5}))?");
    private static final Pattern LOOPBACK = Pattern.compile("localhost|::1|127(\\.[0-9]{1,3}){3}");

    /** Parses a URL without its fingerprint. It may list the members of a cluster: {@code https://a:1801,b:1801}. */
    static List<Address> parse(String url) {
        String[] parts = url.split("://", -1);
        if (parts.length != 2 || !parts[0].matches("(?i)https?")) {
            throw notUrl(url);
        }
        boolean tls = parts[0].equalsIgnoreCase("https");
        String[] items = parts[1].replaceFirst("/$", "").split(",", -1);
        if (items.length > LIST_MAX) {
            throw new IllegalArgumentException(
                "the list has " + items.length + " addresses, and at most " + LIST_MAX + " are allowed");
        }
        Set<Address> addresses = new LinkedHashSet<>();
        for (String item : items) {
            Matcher found = ITEM.matcher(item);
            if (!found.matches() || items.length > 1 && found.group(3) == null) {
                throw notUrl(url);
            }
            int usual = tls ? 443 : 80;
            int port = found.group(3) == null ? usual : Integer.parseInt(found.group(3));
            if (port == 0 || port > 0xFFFF) {
                throw notUrl(url);
            }
            String host = found.group(found.group(1) == null ? 2 : 1);
            addresses.add(new Address(tls, host.toLowerCase(Locale.ROOT), port));
        }
        return List.copyOf(addresses);
    }

    private static IllegalArgumentException notUrl(String url) {
        // The text before an @ may be a password.
        return new IllegalArgumentException(url.replaceFirst("(?s)[^/]*@", "...@") + " is not the URL of a server; "
            + "it looks like http://127.0.0.1:1801, or like http://alpha:1801,beta:1801 for a cluster");
    }

    /** Returns the member that this server has named, or null if it changes the scheme or wrongly names this host. */
    Address named(String url) {
        try {
            Address member = parse(url).get(0);
            return member.tls == tls && (isLocal() || !member.isLocal()) ? member : null;
        } catch (IllegalArgumentException notOne) {
            return null;
        }
    }

    boolean isLocal() {
        return LOOPBACK.matcher(host).matches();
    }

    @Override
    public String toString() {
        return (host.contains(":") ? "[" + host + "]" : host) + ":" + port;
    }
}
