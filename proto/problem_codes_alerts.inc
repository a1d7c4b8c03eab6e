/* Problems with the sending of incidents. */
X(WebhookFailing, WebhookFailing, WARNING, 0, "A webhook of `Settings.alerts` accepts no messages.",
  "Check its URL and credentials with `skeinctl alerts test`.")
