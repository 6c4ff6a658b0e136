// Package transactions checks half messages. A body names its outcome; a "late" one awaits a check.
package transactions

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/primitive"

	"remoting/clients"
	"remoting/inbox"
	"remoting/wait"
)

// Outcomes commits and rolls back, at once and after a check-back.
func Outcomes(name string) string {
	topic := clients.Create(name)
	box := inbox.Start(name, inbox.Settings{Orderly: true})

	checked := send(name, name, "rollback", "commit", "late-rollback", "late-commit").awaitChecks(2)
	box.Through("commit")
	box.Through("late-commit")

	// A message that was appended in spite of its rollback arrives before these.
	topic.SendToEach("end")
	for place := range topic.Queues {
		box.Through(fmt.Sprint("end", place))
	}
	got := slices.DeleteFunc(box.Bodies(0), func(body string) bool { return strings.HasPrefix(body, "end") })
	return fmt.Sprintf("checked=%v got=%v", checked, got)
}

// TwoGroups has two producer groups on one topic.
func TwoGroups(name string) string {
	clients.Create(name)
	first := send(name, name+"-first", "late-first-commit")
	second := send(name, name+"-second", "late-second-commit")

	got := inbox.Start(name, inbox.Settings{}).Bodies(2)
	return fmt.Sprintf("first=%v second=%v got=%v", first.awaitChecks(1), second.awaitChecks(1), got)
}

type listener struct {
	mutex   sync.Mutex
	checked map[string]bool
}

func send(topic, group string, bodies ...string) *listener {
	local := &listener{checked: map[string]bool{}}
	sender, err := rocketmq.NewTransactionProducer(local, clients.ProducerOptions(group)...)
	clients.Must(err)
	clients.Must(sender.Start())

	for _, body := range bodies {
		_, err := sender.SendMessageInTransaction(context.Background(), clients.Message(topic, body))
		clients.Must(err)
	}
	return local
}

func (*listener) ExecuteLocalTransaction(message *primitive.Message) primitive.LocalTransactionState {
	body := string(message.Body)
	if strings.HasPrefix(body, "late") {
		return primitive.UnknowState
	}
	return outcome(body)
}

func (local *listener) CheckLocalTransaction(message *primitive.MessageExt) primitive.LocalTransactionState {
	local.mutex.Lock()
	defer local.mutex.Unlock()

	// Under load the others may be checked too, before their outcome arrives.
	body := string(message.Body)
	if strings.HasPrefix(body, "late") {
		local.checked[body] = true
	}
	return outcome(body)
}

func (local *listener) awaitChecks(count int) []string {
	var bodies []string
	wait.Until(func() (bool, any) {
		local.mutex.Lock()
		defer local.mutex.Unlock()
		bodies = slices.Sorted(maps.Keys(local.checked))
		return len(bodies) >= count, bodies
	})
	return bodies
}

func outcome(body string) primitive.LocalTransactionState {
	if strings.HasSuffix(body, "commit") {
		return primitive.CommitMessageState
	}
	return primitive.RollbackMessageState
}
