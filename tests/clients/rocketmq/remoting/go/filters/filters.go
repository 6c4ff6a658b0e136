// Package filters checks filters. One queue is read in order, so the last message ends a check.
package filters

import (
	"fmt"
	"strings"

	"github.com/apache/rocketmq-client-go/v2/consumer"

	"remoting/clients"
	"remoting/inbox"
)

// Tags subscribes to two tags.
func Tags(name string) string {
	return read(name, consumer.MessageSelector{Type: consumer.TAG, Expression: "red || blue"})
}

// SQL subscribes with a condition.
func SQL(name string) string {
	condition := "TAGS IN ('red', 'green') AND weight BETWEEN 5 AND 20 AND absent IS NULL"
	return read(name, consumer.MessageSelector{Type: consumer.SQL92, Expression: condition})
}

func read(name string, filter consumer.MessageSelector) string {
	topic := clients.Create(name)
	topic.SendBodies(0, "untagged")
	for _, body := range []string{"red-1", "green-5", "blue-10", "green-100", "red-20"} {
		tag, weight, _ := strings.Cut(body, "-")
		message := clients.Message(name, body).WithTag(tag)
		message.WithProperty("weight", weight)
		topic.Send(0, message)
	}

	box := inbox.Start(name, inbox.Settings{Filter: filter, Orderly: true})
	return fmt.Sprint(box.Through("red-20"))
}
