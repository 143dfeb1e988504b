package handfast.spring;

import java.io.IOException;
import java.io.InputStream;
import java.lang.classfile.ClassFile;
import java.lang.classfile.CodeElement;
import java.lang.classfile.CodeModel;
import java.lang.classfile.Label;
import java.lang.classfile.MethodModel;
import java.lang.classfile.Opcode;
import java.lang.classfile.instruction.InvokeInstruction;
import java.lang.classfile.instruction.LabelTarget;
import java.lang.classfile.instruction.LineNumber;
import java.lang.classfile.instruction.MonitorInstruction;
import java.lang.classfile.instruction.ThrowInstruction;
import java.lang.reflect.AccessFlag;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.function.Function;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * Finds the locks that a listener's code holds, from the class files of the thread's frames. The JVM's own report stops
 * all threads, scans the heap for a {@code Lock}, and omits virtual threads.
 */
final class HeldLocks {
    /** These lock their own state, as a cache does while it loads a value. */
    private static final Pattern LIBRARY = Pattern.compile("(java|jdk|kotlin|scala|handfast"
        + "|com\\.(github\\.benmanes|google\\.common)|org\\.(apache|ehcache|hibernate|springframework))\\.");
    private static final StackWalker WALKER = StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE);
    /** The methods and lines of each class that run under a lock. Lines stay the same if an agent changes the code. */
    private static final ClassValue<Set<String>> LOCKED = new ClassValue<>() {
        @Override
        protected Set<String> computeValue(Class<?> type) {
            return LIBRARY.matcher(type.getName()).lookingAt() ? Set.of() : read(type);
        }
    };

    private HeldLocks() { }

    /** Returns a frame that holds a lock. The locks of an interceptor enclose the commit, and so do not count. */
    static Optional<StackWalker.StackFrame> find() {
        return WALKER.walk(frames -> frames.takeWhile(frame -> frame.getDeclaringClass() != Delivery.class)
            .filter(HeldLocks::holdsLock).findFirst());
    }

    private static boolean holdsLock(StackWalker.StackFrame frame) {
        Set<String> locked = LOCKED.get(frame.getDeclaringClass());
        return !locked.isEmpty() && (locked.contains(frame.getMethodName() + frame.getDescriptor())
            || locked.contains(frame.getMethodName() + ":" + frame.getLineNumber()));
    }

    /** A generated class has no file. */
    private static Set<String> read(Class<?> type) {
        try (InputStream file = type.getResourceAsStream("/" + type.getName().replace('.', '/') + ".class")) {
            return file == null ? Set.of() : ClassFile.of().parse(file.readAllBytes()).methods().stream()
                .flatMap(HeldLocks::lockedParts).collect(Collectors.toSet());
        } catch (IOException | IllegalArgumentException unreadable) {
            return Set.of();
        }
    }

    private static Stream<String> lockedParts(MethodModel method) {
        String name = method.methodName().stringValue();
        return method.flags().has(AccessFlag.SYNCHRONIZED) ? Stream.of(name + method.methodType().stringValue())
            : method.code().stream().flatMap(HeldLocks::lockedLines).map(line -> name + ":" + line);
    }

    /** Returns the lines of the calls in each {@code try} block whose {@code finally} releases a lock. */
    private static Stream<Integer> lockedLines(CodeModel code) {
        List<CodeElement> elements = code.elementList();
        Function<Label, Stream<CodeElement>> from = label -> elements.stream().dropWhile(each -> !marks(each, label));
        return code.exceptionHandlers().stream()
            .filter(block -> block.catchType().isEmpty() && from.apply(block.handler())
                .takeWhile(each -> !(each instanceof ThrowInstruction)).anyMatch(HeldLocks::unlocks))
            .flatMap(block -> from.apply(block.tryStart()).takeWhile(each -> !marks(each, block.tryEnd())))
            .filter(InvokeInstruction.class::isInstance)
            .flatMap(call -> elements.reversed().stream().dropWhile(each -> each != call)
                .filter(LineNumber.class::isInstance).limit(1).map(number -> ((LineNumber) number).line()));
    }

    private static boolean marks(CodeElement element, Label label) {
        return element instanceof LabelTarget target && target.label().equals(label);
    }

    private static boolean unlocks(CodeElement element) {
        return element instanceof MonitorInstruction monitor && monitor.opcode() == Opcode.MONITOREXIT
            || element instanceof InvokeInstruction call && call.name().equalsString("unlock")
                && call.type().equalsString("()V");
    }
}
