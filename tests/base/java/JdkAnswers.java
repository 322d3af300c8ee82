import java.io.*;
import java.net.URLDecoder;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.text.SimpleDateFormat;
import java.time.*;
import java.time.format.DateTimeFormatter;
import java.util.*;
import java.util.regex.*;

/** Answers the cases of jdk_table.py: one per line, with URL-encoded fields between tabs. */
public class JdkAnswers {
    public static void main(String[] arguments) throws IOException {
        if (Runtime.version().feature() < 21) throw new IllegalStateException("set JAVA_HOME to JDK 21 or later");
        Locale.setDefault(Locale.US);
        TimeZone.setDefault(TimeZone.getTimeZone("UTC"));
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            var fields = Arrays.stream(line.split("\t", -1)).map(one -> URLDecoder.decode(one, StandardCharsets.UTF_8)).toList();
            String answer;
            try {
                answer = answer(fields.get(0), fields.get(1), fields.get(2), fields.get(3)).toString();
            } catch (Exception error) {
                answer = "error";
            }
            System.out.println(URLEncoder.encode(answer, StandardCharsets.UTF_8));
        }
    }

    static Object answer(String kind, String pattern, String input, String extra) throws Exception {
        return switch (kind) {
            case "double" -> Double.parseDouble(input);
            case "float" -> (float) Double.parseDouble(input);
            case "simple format" -> new SimpleDateFormat(pattern).format(new Date(Long.parseLong(input)));
            case "simple parse" -> new SimpleDateFormat(pattern).parse(input).getTime();
            case "formatter format" -> formatter(pattern, extra).format(Instant.ofEpochMilli(Long.parseLong(input)));
            case "formatter parse" -> Instant.from(formatter(pattern, extra).parse(input)).toEpochMilli();
            default -> Pattern.compile(pattern).matcher(input).replaceFirst(extra);
        };
    }

    static DateTimeFormatter formatter(String pattern, String zone) {
        return DateTimeFormatter.ofPattern(pattern).withZone(ZoneId.of(zone));
    }
}
