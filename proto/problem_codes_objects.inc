/* Problems that the API derives from the status of an object. */
X(ObjectWarning, ObjectWarning, NOTICE, PROBLEM_ON_REQUEST,
  "The status of an object has a warning.", "Read it with `skeinctl describe KIND NAME`.")
