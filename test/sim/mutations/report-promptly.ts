// Preloaded into the tests of a mutant. Node.js writes its report only when the event loop turns,
// which never happens between synchronous tests. A later test that the mutation sends into an
// infinite loop would then hide the failures before it.
import { beforeEach } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';

beforeEach(() => nextTurn());
