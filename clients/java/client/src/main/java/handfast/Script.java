package handfast;

import java.sql.SQLException;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.stream.Stream;

/** The SQL that the server has written for one transaction at a database. {@code isolation} may be null. */
record Script(Fields lists, Enlisted enlisted, Isolation isolation) {
    private static final String LEVEL = "{level}";

    /** Returns the statements of these lists of {@code Wire.Script}, with their placeholders filled in. */
    List<String> of(Field.Text... names) {
        String gtrid = HexFormat.of().formatHex(enlisted.xid().bytes(Wire.Xid.GTRID));
        return Stream.of(names).flatMap(name -> lists.texts(name).stream())
            .filter(sql -> isolation != null || !sql.contains(LEVEL))
            .map(sql -> isolation == null ? sql : sql.replace(LEVEL, isolation.name().replace('_', ' ')))
            .map(sql -> sql.replace("{gtrid}", gtrid).replace("{ms}", Long.toString(enlisted.leftMs()))).toList();
    }

    List<String> ofRow(int row) {
        return of(Wire.Script.SEND).stream().map(sql -> sql.replace("{row}", HexFormat.of().toHexDigits(row))).toList();
    }

    /** Runs each statement of a list, also after an error, and returns the errors. */
    List<Exception> attempt(Field.Text name, SqlExecutor executor) {
        List<Exception> errors = new ArrayList<>();
        for (String sql : of(name)) {
            try {
                executor.execute(sql);
            } catch (SQLException | RuntimeException error) {
                errors.add(error);
            }
        }
        return errors;
    }
}
