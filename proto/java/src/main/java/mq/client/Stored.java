package mq.client;

import java.util.List;

/**
 * Says where the records of a call are.
 *
 * @param positions has an element for each record, in the order of the call
 * @param isRepeat whether an earlier attempt with the same idempotency key had reached the cluster
 */
public record Stored(List<Position> positions, boolean isRepeat) {}
