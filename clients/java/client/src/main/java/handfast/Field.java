package handfast;

/** A field of a message in {@link Wire}. Its type selects the methods of {@link Encoder} and {@link Fields}. */
sealed interface Field {
    int number();

    /** An unsigned integer or an enum. */
    record Number(int number) implements Field { }

    record Signed(int number) implements Field { }

    record Flag(int number) implements Field { }

    record Text(int number) implements Field { }

    record Bytes(int number) implements Field { }

    record Message(int number) implements Field { }
}
