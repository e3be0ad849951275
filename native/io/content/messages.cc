// See messages.h. Like chunks.cc, this file uses the system's libcrypto.
#include "content/messages.h"

#include <openssl/crypto.h>
#include <openssl/evp.h>

#include <cerrno>
#include <cstring>

#include "content/gcm.h"

namespace ostraka {

namespace {

// One thread's context for one direction. It keeps the key schedule, because consecutive messages nearly always share a
// key.
class Cipher {
 public:
  explicit Cipher(bool encrypting) : encrypting_(encrypting) {}
  ~Cipher() { EVP_CIPHER_CTX_free(context_); }

  // Processes a message except for its tag. Returns null if libcrypto fails.
  EVP_CIPHER_CTX* run(const Message& message, const uint8_t* from, uint8_t* to) {
    if (!setKey(message.key)) return nullptr;
    uint8_t nonce[12] = {};
    for (int i = 0; i < 4; i++) nonce[i] = static_cast<uint8_t>(message.counter >> 8 * i);
    int written;
    const bool done =
        EVP_CipherInit_ex(context_, nullptr, nullptr, nullptr, nonce, -1) == 1 &&
        EVP_CipherUpdate(context_, nullptr, &written, message.context, static_cast<int>(message.contextBytes)) == 1 &&
        EVP_CipherUpdate(context_, to, &written, from, static_cast<int>(message.bytes)) == 1;
    return done ? context_ : nullptr;
  }

 private:
  bool setKey(const uint8_t* key) {
    if (ready_ && CRYPTO_memcmp(key, key_, sizeof key_) == 0) return true;
    if (gcm() == nullptr || (context_ == nullptr && (context_ = EVP_CIPHER_CTX_new()) == nullptr)) return false;
    std::memcpy(key_, key, sizeof key_);
    return ready_ = EVP_CipherInit_ex(context_, ready_ ? nullptr : gcm(), nullptr, key, nullptr, encrypting_) == 1;
  }

  const bool encrypting_;
  EVP_CIPHER_CTX* context_ = nullptr;
  uint8_t key_[kMessageKeyBytes] = {};
  bool ready_ = false;
};

}  // namespace

bool sealMessage(const Message& message, const uint8_t* plaintext, uint8_t* sealed) {
  static thread_local Cipher cipher(true);
  EVP_CIPHER_CTX* const context = cipher.run(message, plaintext, sealed);
  uint8_t* const tag = sealed + message.bytes;
  int written;
  return context != nullptr && EVP_CipherFinal_ex(context, tag, &written) == 1 &&
         EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, kMessageTagBytes, tag) == 1;
}

int unsealMessage(const Message& message, const uint8_t* sealed, uint8_t* plaintext) {
  static thread_local Cipher cipher(false);
  EVP_CIPHER_CTX* const context = cipher.run(message, sealed, plaintext);
  auto* const tag = const_cast<uint8_t*>(sealed + message.bytes);
  if (context == nullptr || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, kMessageTagBytes, tag) != 1)
    return -ENOMEM;
  int written;
  return EVP_CipherFinal_ex(context, plaintext + message.bytes, &written) == 1 ? 0 : -EBADMSG;
}

}  // namespace ostraka
