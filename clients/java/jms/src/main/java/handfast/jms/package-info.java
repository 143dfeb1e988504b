/**
 * A Jakarta Messaging 3.1 provider on the native client. Applications begin with
 * {@link handfast.jms.HandfastConnectionFactory}, or with {@link handfast.jms.HandfastXAConnectionFactory} under a
 * transaction manager. The manual's page {@code docs/guides/jms.md} lists what is refused.
 */
package handfast.jms;
