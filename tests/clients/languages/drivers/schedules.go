package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"mq"
)

// schedules is the command of that name.
func schedules(ctx context.Context) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if reply, err := performScheduleStep(ctx, strings.SplitN(lines.Text(), " ", 4)); err != nil {
			fmt.Println("error", reason(err))
		} else {
			fmt.Println(reply)
		}
	}
}

func performScheduleStep(ctx context.Context, words []string) (string, error) {
	switch words[0] {
	case "cron":
		return setSchedule(ctx, mq.Schedule{Name: words[1], Zone: words[2], Cron: words[3], SkipMissed: true})
	case "every":
		return setSchedule(ctx, mq.Schedule{Name: words[1], Every: must(time.ParseDuration(words[2] + "ms")), SkipIfUnfinished: true})
	case "list":
		return listSchedules(ctx)
	case "pause":
		return "ok", client.PauseSchedule(ctx, words[1])
	case "resume":
		return "ok", client.ResumeSchedule(ctx, words[1])
	case "run":
		position, err := client.RunSchedule(ctx, words[1])
		return fmt.Sprintf("%s %d %d", position.Topic, position.Partition, position.Offset), err
	case "delete":
		existed, err := client.DeleteSchedule(ctx, words[1])
		return fmt.Sprint(existed), err
	default:
		return "", fmt.Errorf("unknown step %s", words[0])
	}
}

func setSchedule(ctx context.Context, schedule mq.Schedule) (string, error) {
	schedule.Topic = topic
	schedule.Key = []byte("k")
	schedule.Value = []byte("tick")
	schedule.Headers = []mq.Header{{Key: "origin", Value: []byte("driver")}}

	change, err := client.SetSchedule(ctx, schedule)
	return fmt.Sprint(change.Created, change.Changed, epochMs(change.NextTime)), err
}

func listSchedules(ctx context.Context) (string, error) {
	listed, err := client.ListSchedules(ctx, topic)
	var texts []string
	for _, info := range listed {
		var last mq.ScheduleRun
		if info.LastRun != nil {
			last = *info.LastRun
		}
		definition := fmt.Sprintf("%s %t %d %s", info.Name, info.Paused, info.Every.Milliseconds(), info.Value)
		texts = append(texts, fmt.Sprintf("%s %d %d %d", definition, epochMs(info.NextTime), epochMs(last.Time), last.Offset))
	}
	return strings.Join(texts, ", "), err
}

func epochMs(at time.Time) int64 {
	if at.IsZero() {
		return 0
	}
	return at.UnixMilli()
}
