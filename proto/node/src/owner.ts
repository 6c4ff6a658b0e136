/**
 * Keeps a commit or an acknowledgement behind the records that its handler has sent.
 *
 * A handler may send its results without waiting. If its input were committed first, a crash would lose both. So each send in
 * the context of a running handler belongs to that handler, on whichever client it is made.
 */

import { Account } from "./account.js";
import { senders } from "./context.js";

export class Owner {
  /** A send before or after the handler's run does not belong to it. */
  isRunning = false;
  /** Undefined until the handler sends. */
  account: Account | undefined;

  /** `outer` is the handler that contains a consumer's loop. The loop's context remains after the loop has ended. */
  constructor(readonly outer?: Owner) {}

  /** The running handler of the present context. */
  static current(): Owner | undefined {
    const sender = senders.getStore();
    let owner = sender instanceof Owner ? sender : undefined;
    while (owner !== undefined && !owner.isRunning) owner = owner.outer;
    return owner;
  }

  openAccount(): Account {
    this.account ??= new Account();
    return this.account;
  }
}
