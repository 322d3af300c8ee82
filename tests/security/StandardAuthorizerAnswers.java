import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.InetAddress;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.internals.PluginMetricsImpl;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.utils.internals.SecurityUtils;
import org.apache.kafka.metadata.authorizer.StandardAcl;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.AuthorizationResult;

/** Prints the lines of an authorizer table (see authorizer_table.py) with what Apache Kafka's StandardAuthorizer allows. */
public final class StandardAuthorizerAnswers {
    private static StandardAuthorizer authorizer;
    private static Map<String, String> settings;

    public static void main(String[] arguments) throws IOException {
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        PrintStream answers = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        begin();
        for (String line = lines.readLine(); line != null; line = lines.readLine()) answers.println(answered(line));
        answers.flush();
    }

    private static void begin() {
        settings = new HashMap<>();
        authorizer = new StandardAuthorizer();
        authorizer.withPluginMetrics(new PluginMetricsImpl(new Metrics(), Map.of()));
        authorizer.configure(settings);
        authorizer.completeInitialLoad();
    }

    private static String answered(String line) throws IOException {
        String[] words = line.split(" ");
        switch (words[0]) {
            case "" -> begin();
            case "super" -> configure(StandardAuthorizer.SUPER_USERS_CONFIG, line.substring(words[0].length() + 1));
            case "open" -> configure(StandardAuthorizer.ALLOW_EVERYONE_IF_NO_ACL_IS_FOUND_CONFIG, words[1]);
            case "acl" -> authorizer.addAcl(Uuid.randomUuid(), new StandardAcl(
                ResourceType.valueOf(words[1]), words[3], PatternType.valueOf(words[2]), words[4], words[5],
                AclOperation.valueOf(words[6]), AclPermissionType.valueOf(words[7])));
            case "ask", "any" -> {
                String question = line.substring(0, line.indexOf("->") + 2);
                String allowed = String.join(" ", allowed(words));
                return allowed.isEmpty() ? question : question + " " + allowed;
            }
            default -> { }
        }
        return line;
    }

    private static void configure(String name, String value) {
        settings.put(name, value);
        authorizer.configure(settings);
    }

    private static List<String> allowed(String[] words) throws IOException {
        Client client = new Client(SecurityUtils.parseKafkaPrincipal(words[1]), InetAddress.getByName(words[2]));
        ResourceType type = ResourceType.valueOf(words[3]);
        return Arrays.stream(AclOperation.values()).filter(one -> one.code() > AclOperation.ALL.code()).filter(one -> {
            if (words[0].equals("any")) return authorizer.authorizeByResourceType(client, one, type) == AuthorizationResult.ALLOWED;
            ResourcePattern resource = new ResourcePattern(type, words[4], PatternType.LITERAL);
            return authorizer.authorize(client, List.of(new Action(one, resource, 1, false, false))).get(0) == AuthorizationResult.ALLOWED;
        }).map(AclOperation::name).toList();
    }

    private record Client(KafkaPrincipal principal, InetAddress clientAddress) implements AuthorizableRequestContext {
        @Override public String listenerName() { return "PLAINTEXT"; }
        @Override public SecurityProtocol securityProtocol() { return SecurityProtocol.PLAINTEXT; }
        @Override public int requestType() { return 0; }
        @Override public int requestVersion() { return 0; }
        @Override public String clientId() { return ""; }
        @Override public int correlationId() { return 0; }
    }
}
