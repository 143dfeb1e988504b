package handfast.jms;

import jakarta.jms.ConnectionMetaData;
import java.util.Collections;
import java.util.Enumeration;
import java.util.List;

/** The versions of the specification and of this provider. */
final class MetaData implements ConnectionMetaData {
    @Override
    public String getJMSVersion() {
        return getJMSMajorVersion() + "." + getJMSMinorVersion();
    }

    @Override
    public int getJMSMajorVersion() {
        return 3;
    }

    @Override
    public int getJMSMinorVersion() {
        return 1;
    }

    @Override
    public String getJMSProviderName() {
        return "Handfast";
    }

    @Override
    public String getProviderVersion() {
        return getProviderMajorVersion() + "." + getProviderMinorVersion();
    }

    @Override
    public int getProviderMajorVersion() {
        return 0;
    }

    @Override
    public int getProviderMinorVersion() {
        return 1;
    }

    @Override
    public Enumeration<String> getJMSXPropertyNames() {
        return Collections.enumeration(List.of(
                MessageMapping.GROUP_ID, "JMSXGroupSeq", MessageMapping.DELIVERY_COUNT, MessageMapping.USER_ID));
    }
}
