import pika

connection = pika.BlockingConnection(pika.ConnectionParameters("localhost"))
channel = connection.channel()
channel.queue_declare(queue="hello")
channel.exchange_declare(exchange="hello")
channel.queue_bind(queue="hello", exchange="hello", routing_key="hello")
channel.basic_publish(exchange="hello", routing_key="hello", body="Hello World!")

for delivery, _, body in channel.consume("hello", inactivity_timeout=1):
    if delivery is None:  # nothing has come for a second
        break
    print(body.decode())
    channel.basic_ack(delivery.delivery_tag)
connection.close()
