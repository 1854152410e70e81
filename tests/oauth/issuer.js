// An OpenID provider on loopback, with new keys at each start. It ends when its input closes.
// usage: CLIENT_SECRET=... node issuer.js PORT ALGORITHM...
// Each algorithm has a client of the same name, whose tokens it signs. A token's audience is its scope.

import { generateKeyPairSync, randomUUID } from "node:crypto";
import process from "node:process";
import Provider from "oidc-provider";

const [port, ...algorithms] = process.argv.slice(2);

function newKey(type, options) {
  return { ...generateKeyPairSync(type, options).privateKey.export({ format: "jwk" }), kid: randomUUID() };
}

const keys = [
  newKey("rsa", { modulusLength: 2048 }),
  newKey("ec", { namedCurve: "P-256" }),
  newKey("ec", { namedCurve: "P-384" }),
  newKey("ec", { namedCurve: "P-521" }),
  newKey("ed25519", {}),
];

const provider = new Provider(`http://127.0.0.1:${port}`, {
  jwks: { keys },
  clients: algorithms.map((algorithm) => ({
    client_id: algorithm,
    client_secret: process.env.CLIENT_SECRET,
    grant_types: ["client_credentials"],
    redirect_uris: [],
    response_types: [],
  })),
  features: {
    devInteractions: { enabled: false },
    clientCredentials: { enabled: true },
    resourceIndicators: {
      defaultResource: (context) => `urn:${context.oidc.params.scope}`,
      getResourceServerInfo: (context, _resource, client) => ({
        scope: context.oidc.params.scope,
        audience: context.oidc.params.scope,
        accessTokenFormat: "jwt",
        jwt: { sign: { alg: client.clientId } },
      }),
    },
  },
  ttl: { ClientCredentials: 600 },
});

// Keys of different types may have the same id. The provider refuses such keys, so they are added to its answer.
provider.use(async (context, next) => {
  await next();
  if (context.path === "/jwks") {
    const published = context.body.keys;
    const [rsa, elliptic] = published;
    context.body = { keys: [{ ...rsa, kid: elliptic.kid }, { ...elliptic, kid: rsa.kid }, ...published] };
  }
});

provider.listen(Number(port), "127.0.0.1", () => process.stdout.write("ready\n"));
process.stdin.on("end", () => process.exit(0)).resume();
