// An OpenID provider on loopback, at which a mail address is enough to sign in: node provider.mjs CONFIG.json

import { readFileSync } from "node:fs";
import Provider from "oidc-provider";

const { port, client, groups } = JSON.parse(readFileSync(process.argv[2]));
const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: [client],
  claims: { email: ["email", "email_verified"], groups: ["groups"], profile: ["name"] },
  conformIdTokenClaims: false,
  findAccount: (_, email) => ({
    accountId: email,
    claims: () => ({ sub: email, email, email_verified: true, groups: groups[email] }),
  }),
});
// The provider's own pages would load a font from the internet.
provider.use((context, next) => {
  context.set("Content-Security-Policy", "default-src 'self' 'unsafe-inline'");
  return next();
});
provider.listen(port, "127.0.0.1");
