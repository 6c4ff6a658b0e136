package mq.client;

/** Says where a record is stored. */
public record Position(String topic, int partition, long offset) {}
