// Writes src/api/schema.ts, the types of what the API sends, from ../openapi.json, and src/api/orders.json, from which
// forms are made, from docs/orders.schema.json. With `--check` it writes nothing and fails when a file is not current.
// `just generate` writes both sources. The results are committed, because `cargo install` builds from this folder alone.
// openapi-typescript needs the API of TypeScript 5, so package.json has that beside TypeScript 7, which checks the types.
import { readFileSync, writeFileSync } from 'node:fs';
import openapiTS, { astToString } from 'openapi-typescript';

const read = (path) => JSON.parse(readFileSync(new URL(path, import.meta.url), 'utf8'));

function write(path, text) {
  const target = new URL(`../${path}`, import.meta.url);
  if (!process.argv.includes('--check')) writeFileSync(target, text);
  else if (readFileSync(target, 'utf8') !== text) {
    console.error(`${path} is not current: run \`npm run types\` in relay/portal/web`);
    process.exitCode = 1;
  }
}

// The pages use the schemas only, and have types of their own for what they sign.
const api = { ...read('../../openapi.json'), paths: {} };
const signed = /^(Action|Founder|Fleet(EntryBody|PeopleChange|Order|Parts?|Step)|.*Payload)$/;
for (const [name, schema] of Object.entries(api.components.schemas)) {
  if (signed.test(name)) delete api.components.schemas[name];
  delete schema['x-sso-payload'];
  for (const field of Object.values(schema.properties ?? {})) delete field['x-payload'];
}
const types = await openapiTS(api, { alphabetize: true, rootTypes: true, rootTypesNoSchemaPrefix: true });
write('src/api/schema.ts', `// Generated from relay/portal/openapi.json by \`npm run types\`. Do not edit.\n\n${astToString(types)}`);

const orders = read('../../../../docs/orders.schema.json').oneOf.map(({ description, properties }) => {
  const [[name, body]] = Object.entries(properties);
  return `"${name}":${JSON.stringify({ description, ...body }, (key, value) => (key === 'additionalProperties' ? undefined : value))}`;
});
write('src/api/orders.json', `{\n${orders.join(',\n')}\n}\n`);
