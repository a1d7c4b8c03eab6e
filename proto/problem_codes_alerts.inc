/* Problems with the sending of incidents. */
X(WebhookFailing, WebhookFailing, WARNING, PROBLEM_IS_EVIDENT,
  "A webhook or the heartbeat of `Settings.alerts` accepts no requests.",
  "Check its URL and credentials with `skeinctl alerts test`.")
