package mq.client;

/** A message with its destination. */
public record Write(String topic, Message message) {}
