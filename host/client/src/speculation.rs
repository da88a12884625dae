//! Saves a round trip by sending a request before it is known to be needed.

use std::pin::pin;

/// Begins `question` and then `guess`. Drops the guess as soon as the answer shows that it is not needed.
pub(crate) async fn speculate<T, U>(
    question: impl Future<Output = T>,
    guess: impl Future<Output = U>,
    is_needed: impl FnOnce(&T) -> bool,
) -> (T, Option<U>) {
    let mut question = pin!(question);
    let mut guess = pin!(guess);
    let (answer, guessed) = tokio::select! {
        biased;
        answer = &mut question => (answer, None),
        guessed = &mut guess => (question.await, Some(guessed)),
    };
    match guessed {
        _ if !is_needed(&answer) => (answer, None),
        None => (answer, Some(guess.await)),
        guessed => (answer, guessed),
    }
}
