package mq.client;

/**
 * A message that is about to be handled, as a {@link HandlerHook} sees it.
 *
 * @param job null for a consumer's message
 */
public record Incoming(String group, Message message, Job job) {}
