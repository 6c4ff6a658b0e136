package mq

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	mqv1 "mq/v1"
)

// schedulesPageSize is the largest page that the API allows.
const schedulesPageSize = 1000

// A Schedule appends a record to a topic exactly once at each tick, with the headers mq-schedule and mq-schedule-time. It needs
// either Cron or Every.
type Schedule struct {
	// Name is unique in the cluster.
	Name string
	// Cron has five fields, six with leading seconds, or a nickname such as "@daily".
	Cron string
	// Zone is the IANA name of the time zone of Cron. The default is UTC.
	Zone string
	// Every is an interval of at least a second, in whole milliseconds.
	Every time.Duration
	// Topic must exist, and cannot be changed later.
	Topic string
	// Key, Value and Headers are those of each record.
	Key, Value []byte
	Headers    []Header
	// SkipMissed drops the ticks that pass during an outage. By default, the last of them fires.
	SkipMissed bool
	// SkipIfUnfinished skips a tick while a queue of the topic has not finished the previous job.
	SkipIfUnfinished bool
}

// A ScheduleChange says what [Client.SetSchedule] has done. After a retry, the flags describe only the last attempt.
type ScheduleChange struct {
	Created bool
	// Changed is set if the definition is new or differs.
	Changed bool
	// NextTime is zero while the schedule is paused.
	NextTime time.Time
}

// ScheduleInfo is a schedule with its state.
type ScheduleInfo struct {
	Schedule
	// RecordHidden means that Key, Value and Headers are left out, because the caller may not read the topic.
	RecordHidden bool
	Partition    int
	Paused       bool
	// User is the user whose permissions each tick needs.
	User string
	// LastRun is nil if no tick is known to have fired.
	LastRun *ScheduleRun
	// LastSkipTime is the time of the latest tick if SkipIfUnfinished has skipped it, and otherwise zero.
	LastSkipTime time.Time
	// NextTime is zero while the schedule is paused, and in the past if a tick is overdue.
	NextTime time.Time
	// Problem says why the schedule cannot fire, and what to do.
	Problem string
}

// A ScheduleRun is a tick whose record was appended.
type ScheduleRun struct {
	Time   time.Time
	Offset int64
}

// SetSchedule creates a schedule, or replaces the one with its name. An identical schedule keeps its ticks, and a paused one
// stays paused, so every replica of a program may call this at startup.
func (c *Client) SetSchedule(ctx context.Context, schedule Schedule) (ScheduleChange, error) {
	message, err := schedule.message()
	if err != nil {
		return ScheduleChange{}, err
	}

	var response mqv1.SetScheduleResponse
	request := &mqv1.SetScheduleRequest{Schedule: message}
	if err := c.call(ctx, mqv1.ScheduleService_SetSchedule_FullMethodName, request, &response); err != nil {
		return ScheduleChange{}, err
	}
	return ScheduleChange{Created: response.Created, Changed: response.Changed, NextTime: timeOrZero(response.NextTime)}, nil
}

// ListSchedules returns the schedules of a topic, or of all topics if that is empty, in the order of their names.
func (c *Client) ListSchedules(ctx context.Context, topic string) ([]ScheduleInfo, error) {
	var schedules []ScheduleInfo
	request := &mqv1.ListSchedulesRequest{PageSize: schedulesPageSize, Topic: topic}
	for {
		var page mqv1.ListSchedulesResponse
		if err := c.call(ctx, mqv1.ScheduleService_ListSchedules_FullMethodName, request, &page); err != nil {
			return nil, err
		}
		for _, listed := range page.Schedules {
			schedules = append(schedules, scheduleInfo(listed))
		}

		if page.NextPageToken == "" {
			return schedules, nil
		}
		request.PageToken = page.NextPageToken
	}
}

// PauseSchedule pauses a schedule. The ticks that pass during the pause never fire.
func (c *Client) PauseSchedule(ctx context.Context, name string) error {
	return c.setPaused(ctx, &mqv1.PauseScheduleRequest{Name: name, Paused: true})
}

// ResumeSchedule resumes a paused schedule.
func (c *Client) ResumeSchedule(ctx context.Context, name string) error {
	return c.setPaused(ctx, &mqv1.PauseScheduleRequest{Name: name, Paused: false})
}

func (c *Client) setPaused(ctx context.Context, request *mqv1.PauseScheduleRequest) error {
	return c.call(ctx, mqv1.ScheduleService_PauseSchedule_FullMethodName, request, new(mqv1.PauseScheduleResponse)).asError()
}

// RunSchedule appends the record of a schedule now, even if it is paused. The call is not retried after [ErrOutcomeUnknown],
// because that could append the record twice.
func (c *Client) RunSchedule(ctx context.Context, name string) (Position, error) {
	retry := c.newRetry()
	retry.isAtMostOnce = true

	var response mqv1.RunScheduleResponse
	request := &mqv1.RunScheduleRequest{Name: name}
	if err := retry.call(ctx, mqv1.ScheduleService_RunSchedule_FullMethodName, request, &response); err != nil {
		return Position{}, err
	}
	return Position{response.TopicPartition.GetTopic(), int(response.TopicPartition.GetPartition()), response.Offset}, nil
}

// DeleteSchedule deletes a schedule, if there is one with this name. The records that it has appended stay.
func (c *Client) DeleteSchedule(ctx context.Context, name string) (existed bool, _ error) {
	var response mqv1.DeleteScheduleResponse
	err := c.call(ctx, mqv1.ScheduleService_DeleteSchedule_FullMethodName, &mqv1.DeleteScheduleRequest{Name: name}, &response)
	return response.Existed, err.asError()
}

func (s Schedule) message() (*mqv1.Schedule, *Error) {
	// A rounded interval would drift from the one that was asked for.
	if s.Every < 0 || s.Every%time.Millisecond != 0 {
		return nil, invalid("the interval is %v; expected a positive whole number of milliseconds", s.Every)
	}
	contents, err := newOutgoing(s.Topic, Record{Key: s.Key, Value: s.Value, Headers: s.Headers}, nil)
	if err != nil {
		return nil, err
	}

	return &mqv1.Schedule{
		Name:             s.Name,
		Cron:             s.Cron,
		Zone:             s.Zone,
		EveryMs:          s.Every.Milliseconds(),
		Topic:            s.Topic,
		Key:              contents.record.Key,
		Value:            contents.record.Value,
		Headers:          contents.record.Headers,
		SkipMissed:       s.SkipMissed,
		SkipIfUnfinished: s.SkipIfUnfinished,
	}, nil
}

func scheduleInfo(listed *mqv1.ScheduleInfo) ScheduleInfo {
	schedule := listed.Schedule
	info := ScheduleInfo{
		Schedule: Schedule{
			Name:             schedule.GetName(),
			Cron:             schedule.GetCron(),
			Zone:             schedule.GetZone(),
			Every:            time.Duration(schedule.GetEveryMs()) * time.Millisecond,
			Topic:            schedule.GetTopic(),
			Key:              schedule.GetKey(),
			Value:            schedule.GetValue(),
			Headers:          receivedHeaders(schedule.GetHeaders()),
			SkipMissed:       schedule.GetSkipMissed(),
			SkipIfUnfinished: schedule.GetSkipIfUnfinished(),
		},
		RecordHidden: listed.RecordHidden,
		Partition:    int(listed.Partition),
		Paused:       listed.Paused,
		User:         listed.User,
		LastSkipTime: timeOrZero(listed.LastSkipTime),
		NextTime:     timeOrZero(listed.NextTime),
		Problem:      listed.Problem,
	}
	if run := listed.LastRun; run != nil {
		info.LastRun = &ScheduleRun{Time: run.Time.AsTime(), Offset: run.Offset}
	}
	return info
}

// timeOrZero avoids the Unix epoch, which AsTime returns for an absent timestamp.
func timeOrZero(timestamp *timestamppb.Timestamp) time.Time {
	if timestamp == nil {
		return time.Time{}
	}
	return timestamp.AsTime()
}
