// An application of etcd3 for Node that never repeats a call. The library's own retries are off.
//
// Each argument is a client: NAME=ENDPOINTS. harness/src/bystander.rs describes the output.
'use strict';

const { setTimeout } = require('node:timers/promises');
const { Etcd3 } = require('etcd3');

// Deadline of a call in milliseconds. It only catches a hang.
const PATIENCE = 45000;

const workers = new Map();
for (const argument of process.argv.slice(2)) {
  const [name, endpoints] = argument.split('=');
  const client = new Etcd3({
    hosts: endpoints.split(',').map((endpoint) => `http://${endpoint}`),
    defaultCallOptions: () => ({ deadline: Date.now() + PATIENCE }),
    faultHandling: { global: { execute: (call) => call() } },
  });
  workers.set(`${name}/get`, () => client.get('node').string());
  workers.set(`${name}/put`, () => client.put('node').value('').exec());
  workers.set(`${name}/txn`, () => client.if('node', 'Version', '>', 0).then(client.put('node').value('')).commit());
}
console.log('workers', ...workers.keys());
workers.forEach(async (call, name) => {
  for (;;) {
    // Sets the rate of calls.
    await setTimeout(50);
    await call().then(
      () => console.log('ok', name),
      (error) => console.log('failed', name, JSON.stringify(error.message)),
    );
  }
});
