/**
 * The client of Handfast, a transactional message queue and transaction coordinator. Start with
 * {@link handfast.Handfast}.
 *
 * <p>Failures are unchecked subclasses of {@link handfast.HandfastException}. A bad argument is an
 * {@link java.lang.IllegalArgumentException}, and a call at the wrong time an {@link java.lang.IllegalStateException}.
 */
package handfast;
