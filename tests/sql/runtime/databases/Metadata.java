import java.sql.*;
import java.util.*;

/** Prints what DatabaseMetaData reports about the schemas of the arguments, for each of the two URLs that precede them. */
public class Metadata {
    // Statistics of the storage.
    static final Set<String> SKIPPED = Set.of("CARDINALITY", "PAGES");

    static List<String> print(String kind, ResultSet rows, String wanted) throws SQLException {
        List<String> values = new ArrayList<>();
        while (rows.next()) {
            StringBuilder line = new StringBuilder(kind);
            for (int index = 1; index <= rows.getMetaData().getColumnCount(); index++) {
                String name = rows.getMetaData().getColumnLabel(index).toUpperCase();
                if (!SKIPPED.contains(name)) line.append(" " + name + "=" + rows.getString(index));
            }
            System.out.println(line);
            if (wanted != null) values.add(rows.getString(wanted));
        }
        return values;
    }

    public static void main(String[] arguments) throws SQLException {
        for (int server = 0; server < 2; server++) {
            System.out.println("SERVER");
            try (Connection connection = DriverManager.getConnection(arguments[server])) {
                DatabaseMetaData data = connection.getMetaData();
                print("schema", data.getSchemas(), null);
                for (String schema : Arrays.copyOfRange(arguments, 2, arguments.length)) {
                    print("relation", data.getTables(null, schema, "%", new String[] {"VIEW", "SEQUENCE", "MATERIALIZED VIEW"}), null);
                    for (String table : print("table", data.getTables(null, schema, "%", new String[] {"TABLE"}), "TABLE_NAME")) {
                        print("column", data.getColumns(null, schema, table, "%"), null);
                        print("key", data.getPrimaryKeys(null, schema, table), null);
                        print("imported", data.getImportedKeys(null, schema, table), null);
                        print("exported", data.getExportedKeys(null, schema, table), null);
                        print("index", data.getIndexInfo(null, schema, table, false, true), null);
                    }
                }
            }
        }
    }
}
