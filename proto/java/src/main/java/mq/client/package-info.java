/**
 * The Java client of mq, a message log and queue server. Start with {@link mq.client.MqClient}. The
 * package {@code mq.v1} has the generated stubs for all other calls.
 */
package mq.client;
