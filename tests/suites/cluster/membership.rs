//! A host follows its controllers, and answers like a stock broker.
