import java.nio.file.Path;
import java.util.List;
import java.util.Map;

import org.opensearch.Version;
import org.opensearch.analysis.common.CommonAnalysisModulePlugin;
import org.opensearch.common.settings.Settings;
import org.opensearch.http.HttpServerTransport;
import org.opensearch.node.InternalSettingsPreparer;
import org.opensearch.node.Node;
import org.opensearch.plugins.PluginInfo;
import org.opensearch.transport.Netty4ModulePlugin;

/** One node of OpenSearch on the loopback address, with its data in the directory that is given. Prints its port, and ends with standard input. */
public final class SearchNode extends Node {
    private SearchNode(Settings settings) {
        super(
            InternalSettingsPreparer.prepareEnvironment(settings, Map.of(), null, () -> "node"),
            List.of(plugin(Netty4ModulePlugin.class), plugin(CommonAnalysisModulePlugin.class)),
            true
        );
    }

    private static PluginInfo plugin(Class<?> type) {
        return new PluginInfo(type.getSimpleName(), "", "1", Version.CURRENT, "25", type.getName(), List.of(), false);
    }

    public static void main(String[] arguments) throws Exception {
        Path directory = Path.of(arguments[0]);
        Settings settings = Settings.builder()
            .put("cluster.name", "odradek-tests")
            .put("path.home", directory)
            .putList("path.repo", directory + "/snapshots")
            .put("discovery.type", "single-node")
            .put("network.host", "127.0.0.1")
            .put("http.port", "0")
            .put("transport.port", "0")
            .put("http.type", "netty4")
            .put("transport.type", "netty4")
            .put("cluster.routing.allocation.disk.threshold_enabled", false)
            .build();
        try (SearchNode node = new SearchNode(settings)) {
            node.start();
            int port = node.injector().getInstance(HttpServerTransport.class).boundAddress().publishAddress().getPort();
            System.out.println("port " + port + " version " + Version.CURRENT);
            while (System.in.read() >= 0) {
                // Whoever started this node holds the other end.
            }
        }
    }
}
