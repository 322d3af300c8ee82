// Runs npm's oidc-provider on loopback and prints its URL. It requires PKCE, rotates refresh tokens, and accepts any user.
// The arguments are the consoles' URLs. The routes under /test let a test change users and see what was issued.
import { once } from "node:events";
import { createServer } from "node:http";
import Provider from "oidc-provider";

const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");
const issuer = `http://127.0.0.1:${server.address().port}`;
const consoles = process.argv.slice(1);
const changes = {};
let revocations = 0;

const provider = new Provider(issuer, {
  clients: [{
    client_id: "console",
    client_secret: "console-secret",
    grant_types: ["authorization_code", "refresh_token"],
    redirect_uris: consoles.map((url) => `${url}/oidc/callback`),
    post_logout_redirect_uris: consoles.map((url) => `${url}/`),
  }],
  pkce: { required: () => true },
  issueRefreshToken: () => true,
  rotateRefreshToken: true,
  findAccount: (_, sub) => (changes[sub] === "disabled" ? undefined : { accountId: sub, claims: () => ({ sub }) }),
  extraTokenClaims: (_, { accountId }) => ({ email: `${changes[accountId] ?? accountId}@example.com` }),
  features: {
    revocation: { enabled: true },
    resourceIndicators: {
      defaultResource: () => "urn:kafka",
      useGrantedResource: () => true,
      getResourceServerInfo: () => ({ scope: "kafka", audience: "kafka", accessTokenFormat: "jwt" }),
    },
  },
});
provider.on("refresh_token.destroyed", () => revocations++);
provider.use(async (context, next) => {
  if (context.path === "/test/change") context.body = Object.assign(changes, context.query);
  else if (context.path === "/test/revocations") context.body = { revocations };
  // As a schema registry, it lists one subject, which is the end of the caller's token.
  else if (context.path === "/test/subjects") context.body = [`token-${context.get("authorization").slice(-20)}`];
  else if (!context.path.startsWith("/test/")) await next();
  // The provider's pages import a font from the Internet.
  if (typeof context.body === "string") context.body = context.body.replace(/@import url\(.*?\);/g, "");
});
server.on("request", provider.callback());
console.log(issuer);
